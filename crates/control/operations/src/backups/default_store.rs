//! Sets and describes the default backup store, and starts backups in it.

use anyhow::{Context as _, Result};
use archive::ArchiveError;
use backup_service::{config, explain, random, shared_folder};
use cluster_records::backup::{BackupSettings, repository_name};
use cluster_records::identity::new_id;
use cluster_records::layout::Cluster;
use control_api::backups::{
    BackUpToDefaultStore, BackupConfigured, ConfigureBackup, DescribeStores, ForgetStore, RememberStore,
    SetDefaultStore, StoreOptions, Stores,
};
use control_api::{Error, ErrorCode, Plan, error, fail, require};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use object_store::{Access, Location, Store};

use super::repository::backed_up;
use super::{automatic, generated_key};
use crate::context::{Change, Context, Query};
use crate::propagation;
use crate::stores::{self, Remembered};

impl Query for DescribeStores {
    fn run(self, context: &Context<'_>) -> Result<Stores> {
        Remembered::load(context.home)?.describe(context.home)
    }
}

impl Change for SetDefaultStore {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (location, access, _) = inspect(context, self)?;
        let plan = Plan::new(format!("create new backup repositories in {location}"));
        Remembered::load(context.home)?.remember(location, access)?;
        Ok(plan)
    }

    fn apply(self, context: &Context<'_>) -> Result<Stores> {
        let (location, access, store) = inspect(context, &self)?;
        let warning = match &location {
            Location::Folder(folder) => shared_folder::require_shared(context.home, folder)?,
            Location::Bucket { .. } => archive::probe(&*store, &Default::default(), random()?)
                .map_err(explain)?
                .map(|error| format!("expired objects will stay in the store: {error}")),
        };
        warning.into_iter().for_each(|warning| context.warn(warning));
        let mut remembered = Remembered::load(context.home)?;
        remembered.remember(location.clone(), access.clone())?;
        remembered.default = Some(location.clone());
        let stores = remembered.save(context.home)?;
        update_backups(context, &location, &access)?;
        automatic::follow_default_store(context, &location)
            .context("the default store is set, but an automatic backup has not moved")?;
        Ok(stores)
    }
}

impl Change for RememberStore {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Ok(Plan::new(format!(
            "remember how {} is reached",
            backed_up(context)?.1.location
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Stores> {
        let BackupSettings { location, access, .. } = backed_up(context)?.1;
        let mut remembered = Remembered::load(context.home)?;
        if matches!(location, Location::Folder(_)) || remembered.access(&location) == Some(&access) {
            return remembered.describe(context.home);
        }
        remembered.remember(location, access)?;
        remembered.save(context.home)
    }
}

impl Change for ForgetStore {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let location = stores::location(&self.url)?;
        Remembered::load(context.home)?.forget(&location)?;
        Ok(Plan::new(format!("forget the store {location}")).with_consequence(
            "Its stored credentials are deleted, so the AWS API may lose access to the snapshots of removed clusters in it. \
             Running backups continue.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<Stores> {
        let mut remembered = Remembered::load(context.home)?;
        remembered.forget(&stores::location(&self.url)?)?;
        remembered.save(context.home)
    }
}

impl Change for BackUpToDefaultStore {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        configuration(context, self)?.plan(context)
    }

    fn apply(self, context: &Context<'_>) -> Result<BackupConfigured> {
        configuration(context, &self)?.apply(context)
    }
}

fn configuration(context: &Context<'_>, request: &BackUpToDefaultStore) -> Result<ConfigureBackup> {
    match config::load(&context.layout()?)?.filter(|config| !config.is_of_original) {
        Some(config) => Ok(request_for(config.settings.location.to_string(), request)),
        None => new_repository(context, request),
    }
}

fn request_for(url: String, request: &BackUpToDefaultStore) -> ConfigureBackup {
    ConfigureBackup {
        url,
        store: StoreOptions::stored(),
        keep_seconds: request.keep_seconds,
        every_seconds: None,
        backlog_bytes: None,
    }
}

/// The request for the cluster's own repository in the default store.
pub(super) fn new_repository(context: &Context<'_>, request: &BackUpToDefaultStore) -> Result<ConfigureBackup> {
    let (layout, at) = (context.layout()?, |url| request_for(url, request));
    let missing =
        error!(InvalidConfiguration, "there is no default backup store"; "`borealis backup store set URL` sets one");
    let store = Remembered::load(context.home)?
        .default_store(context.home)?
        .context(missing)?;
    let name = repository_name(layout.name(), &Cluster::load(&layout)?.identity.id);
    let usual = at(format!("{store}/{name}"));
    match usual.plan(context).map_err(Error::from) {
        Ok(_) => Ok(usual),
        // That repository was pruned, or belongs to the directory of which this one is a copy.
        Err(error) if error.code == ErrorCode::AlreadyExists => Ok(at(format!("{store}/{}-{name}", new_id()?))),
        Err(error) => Err(error.into()),
    }
}

/// Makes the checks that need no write.
fn inspect(context: &Context<'_>, request: &SetDefaultStore) -> Result<(Location, Access, Box<dyn Store>)> {
    let location = stores::location(&request.url)?;
    require!(!location.is_inside(context.home.directory()), InvalidArgument,
        "{location} would be lost together with the clusters"; "name a bucket, or a folder on another disk");
    generated_key::check_store(context.home, &location)?;
    let access = stores::for_default_store(context, &request.store, &location)?;
    stores::warn_if_expiring(context, &access, "the backups stop");
    let store = location.open(&access).map_err(|error| explain(error.into()))?;
    match archive::require_own(&*store, &Default::default()) {
        Err(ArchiveError::Foreign) => {
            fail!(AlreadyExists, "{location} is itself a backup repository"; "name another prefix or folder")
        }
        checked => checked.map_err(explain)?,
    }
    Ok((location, access, store))
}

/// Gives the store's new access settings to the backups in it, each of which has its own copy.
fn update_backups(context: &Context<'_>, store: &Location, access: &Access) -> Result<()> {
    for (layout, mut settings) in config::all(context.home)? {
        if store.contains(&settings.location) && settings.access != *access && !config::require(&layout)?.is_of_original
        {
            settings.access = access.clone();
            let updated = ask::<Option<String>>(
                &layout,
                AgentRequest::BackupTo {
                    settings: settings.into(),
                },
            );
            updated.with_context(|| {
                format!(
                    "the default store is set, but the backup of {} has its old credentials",
                    layout.name()
                )
            })?;
            propagation::distribute(context, &layout)?;
        }
    }
    Ok(())
}
