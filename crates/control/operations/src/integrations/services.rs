//! Turns the options of a model or a function into its stored settings.

use anyhow::{Context as _, Result};
use control_api::integrations::{API_KEY_BYTES_MAX, CredentialKind, RegisteredService, ServiceOptions};
use control_api::{error, require};
use daemon_clients::audit::as_owner;
use model_gateway::config::{
    BODY_BYTES_MAX, CONCURRENCY_DEFAULT, CONCURRENCY_MAX, NAME_BYTES_MAX, TIMEOUT_SECONDS_DEFAULT, TIMEOUT_SECONDS_MAX,
};
use model_gateway::registry::Service;
use object_store::ServiceClient;

use super::registry::credential_kind;
use crate::context::Context;
use crate::stores;

/// Admits Bedrock's model IDs, ARNs and Hugging Face's names. The error does not quote the name, which may be a URL with a password.
pub(super) fn check_name(what: &str, name: &str) -> Result<()> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.:/@$".contains(letter);
    let is_spelled = name.chars().all(is_allowed) && name.contains(char::is_alphanumeric) && !name.contains("://");
    require!(is_spelled && name.len() <= NAME_BYTES_MAX, InvalidArgument, "{what} is invalid";
        "use up to {NAME_BYTES_MAX} letters, digits and -_.:/@$, and pass the server's address with --url");
    Ok(())
}

/// `amazon_prefix` begins the host name of the default server.
pub(super) fn resolve(context: &Context<'_>, options: &ServiceOptions, amazon_prefix: Option<&str>) -> Result<Service> {
    let mut service = Service {
        access: stores::for_service(context, &options.access)?,
        api_key: options.api_key.as_deref().map(decode_api_key).transpose()?,
        remote_name: options.remote_name.clone(),
        timeout_seconds: options.timeout_seconds.unwrap_or(TIMEOUT_SECONDS_DEFAULT),
        concurrency: options.concurrency.unwrap_or(CONCURRENCY_DEFAULT),
    };
    check_values(&service)?;
    let (access, has_api_key) = (&mut service.access, service.api_key.is_some());
    let is_signed = credential_kind(access) != CredentialKind::None;
    require!(!(is_signed && has_api_key), InvalidArgument, "--api-key-file conflicts with AWS credentials"; "name one of them");
    if access.endpoint.is_some() {
        // The shell's region says nothing about a server that checks no signature.
        access.region.take_if(|_| !is_signed && options.access.region.is_none());
    } else {
        let prefix = amazon_prefix
            .context(error!(InvalidArgument, "this protocol has no default server"; "name one with --url"))?;
        require!(is_signed || has_api_key, InvalidArgument, "Amazon's servers need credentials";
            "use --credential-source, --credentials or --profile, or name another server with --url");
        access.region = Some(access.signing_region().to_owned());
        access.endpoint = Some(access.amazon_endpoint(prefix));
    }
    let client = as_owner(context.home, || {
        Ok(ServiceClient::new(access, None, BODY_BYTES_MAX).map_err(|why| {
            error!(InvalidArgument, "{why}"; "check --url and --proxy, and that the cluster's user can read --authorities")
        })?)
    })?;
    if client.is_loopback() {
        access.proxy.take_if(|_| options.access.proxy.is_none());
    } else if !client.is_encrypted() {
        context.warn("http:// is not encrypted, so the network can read the rows and any token");
    }
    stores::warn_if_expiring(context, access, "calls fail");
    Ok(service)
}

pub(super) fn shown(name: &str, protocol: &str, service: &Service) -> RegisteredService {
    RegisteredService {
        name: name.to_owned(),
        protocol: protocol.to_owned(),
        url: service.access.endpoint.clone(),
        remote_name: service.remote_name.clone(),
        region: service.access.region.clone(),
        credentials: match service.api_key {
            Some(_) => CredentialKind::ApiKey,
            None => credential_kind(&service.access),
        },
        timeout_seconds: Some(service.timeout_seconds),
        concurrency: Some(service.concurrency),
    }
}

fn check_values(service: &Service) -> Result<()> {
    require!(
        (1..=TIMEOUT_SECONDS_MAX).contains(&service.timeout_seconds),
        InvalidArgument,
        "--timeout must be from 1s to {TIMEOUT_SECONDS_MAX}s"
    );
    require!(
        (1..=CONCURRENCY_MAX).contains(&service.concurrency),
        InvalidArgument,
        "--concurrency must be from 1 to {CONCURRENCY_MAX}"
    );
    let region = service.access.signing_region();
    require!(!region.is_empty() && region.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-'),
        InvalidArgument, "{region:?} is not a region"; "use a name such as eu-central-1");
    service
        .remote_name
        .iter()
        .try_for_each(|name| check_name("--remote-name", name))
}

fn decode_api_key(content: &[u8]) -> Result<String> {
    let key = object_store::decode_token(content, &["API_KEY", "HF_TOKEN", "AWS_BEARER_TOKEN_BEDROCK"]);
    key.filter(|_| content.len() <= API_KEY_BYTES_MAX)
        .context(error!(InvalidArgument, "--api-key-file does not contain a key";
        "the file has the key alone, or one line such as OPENAI_API_KEY=KEY, in at most {API_KEY_BYTES_MAX} bytes"))
}
