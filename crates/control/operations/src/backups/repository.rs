//! Opens the backup repository that a request refers to.

use anyhow::Result;
use archive::{ArchiveError, Catalog, Snapshot, Wanted};
use backup_service::{config, explain};
use cluster_config::backup::BackupSettings;
use cluster_config::layout::{Cluster, FIRST_NAME, Layout};
use control_api::backups::StoreOptions;
use object_store::{Location, Store};

use crate::context::Context;
use crate::stores;

/// An open store.
pub(super) struct Repository {
    pub(super) location: Location,
    pub(super) store: Box<dyn Store>,
}

/// The call's cluster, which must exist and have a backup.
pub(super) fn backed_up(context: &Context<'_>) -> Result<(Layout, BackupSettings)> {
    let layout = context.layout()?;
    Cluster::load(&layout)?;
    let settings = config::require(&layout)?.settings;
    Ok((layout, settings))
}

/// The folder of the call's cluster. `main` need not exist, or may have been removed.
pub(super) fn optional_cluster(context: &Context<'_>) -> Result<Layout> {
    context.home.named(context.cluster.unwrap_or(FIRST_NAME))
}

impl Repository {
    /// The store at `url`, which needs no cluster, or else the cluster's backup.
    pub(super) fn open(context: &Context<'_>, url: Option<&str>, options: &StoreOptions) -> Result<Repository> {
        let location = url.map(stores::location).transpose()?;
        let layout = match location {
            Some(_) => optional_cluster(context)?,
            None => backed_up(context)?.0,
        };
        let (location, access) = stores::reach(context, &layout, options, location.as_ref())?;
        let store = stores::open(&location, &access)?;
        Ok(Repository { location, store })
    }

    /// The cluster's backup, with its stored settings.
    pub(super) fn own(context: &Context<'_>) -> Result<Repository> {
        Repository::open(context, None, &StoreOptions::default())
    }

    pub(super) fn catalog(&self) -> Result<Catalog> {
        Catalog::load(&*self.store).map_err(explain)
    }

    /// The catalog of a store that must hold a backup.
    pub(super) fn existing_catalog(&self) -> Result<Catalog> {
        match self.catalog()? {
            catalog if catalog.manifest.number == 0 => Err(explain(ArchiveError::Empty)),
            catalog => Ok(catalog),
        }
    }

    /// A snapshot that is not known to be damaged.
    pub(super) fn restorable_snapshot(&self, name: &str) -> Result<Snapshot> {
        let catalog = self.catalog()?;
        catalog
            .plan(&*self.store, &Wanted::Snapshot(name.to_owned()))
            .map_err(explain)?;
        catalog.snapshot(name).cloned().map_err(explain)
    }
}
