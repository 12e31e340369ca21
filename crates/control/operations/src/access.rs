//! Operations on access keys and the API process.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::agent_settings::AgentConfig;
use cluster_config::api;
use cluster_config::setup::certificates::AUTHORITY_FILE;
use cluster_records::access_keys::{self, AccessKey, KEYS_MAX};
use cluster_records::layout::Layout;
use compute_postgresql::config::CERTIFICATES_FOLDER;
use control_api::access::{
    AccessRequest, AddAccessKey, ApiCredentials, CreateSignInLink, IssueCredentials, KeyLimits, KeyWithSecret,
    ListAccessKeys, ListedKey, RemoveAccessKey, SignInLink,
};
use control_api::{Plan, error, require};
use daemon_clients::daemon;
use daemon_clients::wait::Wait;
use serde_json::Value;

use crate::context::{Change, Context, Query};

/// The key of a request that names none.
const DEFAULT_KEY: &str = "admin";
/// As for the names of IAM users.
const NAME_BYTES_MAX: usize = 64;
const START_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn dispatch(context: &Context<'_>, request: AccessRequest) -> Result<Value> {
    let returns_secret = !matches!(
        request,
        AccessRequest::ListAccessKeys(_) | AccessRequest::RemoveAccessKey(_)
    );
    require!(!(returns_secret && context.idempotency_key.is_some()), InvalidArgument,
        "this result is a secret, and is not recorded under an idempotency key"; "leave out --idempotency-key");
    require!(context.cluster.is_none() || matches!(request, AccessRequest::AddAccessKey(_)), InvalidArgument,
        "access keys belong to the directory, not to one cluster"; "leave out --cluster");
    match request {
        AccessRequest::ListAccessKeys(request) => context.query(*request),
        AccessRequest::AddAccessKey(request) => context.change(*request),
        AccessRequest::RemoveAccessKey(request) => context.change(*request),
        AccessRequest::IssueCredentials(request) => context.change(*request),
        AccessRequest::CreateSignInLink(request) => context.change(*request),
    }
}

impl Query for ListAccessKeys {
    fn run(self, context: &Context<'_>) -> Result<Vec<ListedKey>> {
        Ok(access_keys::list(context.home)?
            .into_iter()
            .map(|key| shown(key).key)
            .collect())
    }
}

impl Change for AddAccessKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        add(
            &mut access_keys::list(context.home)?,
            &self.name,
            self.is_read_only,
            &limits_of(self, context)?,
        )?;
        Ok(Plan::new(format!("add the access key {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<KeyWithSecret> {
        let limits = limits_of(&self, context)?;
        for name in limits
            .clusters
            .iter()
            .filter(|name| !name.contains('*') && context.named(name).is_err())
        {
            context.warn(format!("there is no cluster {name:?} yet"));
        }
        access_keys::update(context.home, |keys| add(keys, &self.name, self.is_read_only, &limits)).map(shown)
    }
}

impl Change for RemoveAccessKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        position(&access_keys::list(context.home)?, &self.name)?;
        let plan = Plan::new(format!("revoke the access key {}", self.name));
        Ok(plan.with_consequence("Programs that use it are refused, and its console sessions end."))
    }

    fn apply(self, context: &Context<'_>) -> Result<ListedKey> {
        access_keys::update(context.home, |keys| {
            Ok(shown(keys.remove(position(keys, &self.name)?)).key)
        })
    }
}

impl Change for IssueCredentials {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let key = choose(&mut access_keys::list(context.home)?, self.key.as_deref())?;
        Ok(Plan::new(format!(
            "print the credentials of the access key {}",
            key.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<ApiCredentials> {
        let authority = context.home.directory().join(CERTIFICATES_FOLDER).join(AUTHORITY_FILE);
        Ok(ApiCredentials {
            endpoint_url: wait_for_url(context.home)?,
            region: AgentConfig::load(context.home)?.api_region,
            ca_bundle: authority.try_exists()?.then_some(authority),
            key: shown(access_keys::update(context.home, |keys| {
                choose(keys, self.key.as_deref())
            })?),
        })
    }
}

impl Change for CreateSignInLink {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let key = choose(&mut access_keys::list(context.home)?, self.key.as_deref())?;
        key.require_console_access()?;
        Ok(Plan::new(format!(
            "create a sign-in link for the access key {}",
            key.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<SignInLink> {
        let url = wait_for_url(context.home)?;
        let key = access_keys::update(context.home, |keys| choose(keys, self.key.as_deref()))?;
        key.require_console_access()?;
        let (token, expires_at) = access_keys::create_sign_in(context.home, &key)?;
        // Browsers send no fragment, so the token reaches no log of a proxy.
        let url = format!("{url}/console/#token={token}");
        Ok(SignInLink { url, expires_at })
    }
}

fn limits_of(request: &AddAccessKey, context: &Context<'_>) -> Result<KeyLimits> {
    let mut limits = request.limits.clone();
    limits.clusters.extend(context.cluster.map(str::to_owned));
    limits.validate()?;
    require!(!request.is_read_only || limits.users.is_empty(), InvalidArgument, "a read-only key cannot log in to a database";
        "use --action 'rds:Describe*' instead of --read-only");
    Ok(limits)
}

fn add(keys: &mut Vec<AccessKey>, name: &str, is_read_only: bool, limits: &KeyLimits) -> Result<AccessKey> {
    let is_plain = name
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.@+".contains(letter));
    require!(
        is_plain && (1..=NAME_BYTES_MAX).contains(&name.len()),
        InvalidArgument,
        "the name of a key has 1 to {NAME_BYTES_MAX} letters, digits and the characters - _ . @ +"
    );
    require!(position(keys, name).is_err(), AlreadyExists, "the access key {name} exists";
        "`borealis api environment --key {name}` prints it");
    require!(keys.len() < KEYS_MAX, LimitExceeded, "a directory has at most {KEYS_MAX} access keys";
        "`borealis key remove NAME` removes one");
    let key = AccessKey::generate(name, is_read_only, limits.clone())?;
    keys.push(key.clone());
    Ok(key)
}

/// The named key, or the default one, which is added if it is missing.
fn choose(keys: &mut Vec<AccessKey>, name: Option<&str>) -> Result<AccessKey> {
    match position(keys, name.unwrap_or(DEFAULT_KEY)) {
        Err(_) if name.is_none() => add(keys, DEFAULT_KEY, false, &KeyLimits::default()),
        index => Ok(keys[index?].clone()),
    }
}

fn position(keys: &[AccessKey], name_or_id: &str) -> Result<usize> {
    let index = keys
        .iter()
        .position(|key| key.name == name_or_id || key.id == name_or_id);
    index.with_context(
        || error!(NotFound, "there is no access key {name_or_id:?}"; "`borealis key list` shows the keys"),
    )
}

fn shown(key: AccessKey) -> KeyWithSecret {
    KeyWithSecret {
        secret_access_key: key.secret,
        key: ListedKey {
            name: key.name,
            access_key_id: key.id,
            read_only: key.is_read_only,
            limits: key.limits,
            created_at: key.created_at,
        },
    }
}

/// `up` does not wait for the API process.
fn wait_for_url(home: &Layout) -> Result<String> {
    let wait = Wait::up_to(START_TIMEOUT);
    loop {
        if let Some(url) = api::url(home)? {
            return Ok(url);
        }
        let listed = daemon::list(home)?.into_iter().find(|daemon| daemon.name == api::NAME);
        let listed =
            listed.context(error!(Unsupported, "the running release has no API"; "`borealis upgrade` replaces it"))?;
        require!(listed.is_enabled(), InvalidState, "the API process is stopped"; "`borealis start api` starts it");
        require!(!listed.failing && wait.pause(), Unavailable, "the API process does not start";
            "`borealis logs api` shows why");
    }
}
