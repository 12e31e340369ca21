//! Opens the backup repository that a request refers to.

use std::path::Path;

use anyhow::Result;
use archive::{ArchiveError, Catalog, Plan, Wanted};
use backup_service::{config, explain};
use cluster_records::backup::BackupSettings;
use cluster_records::files::make_folder;
use cluster_records::layout::{Cluster, FIRST_NAME, Layout};
use control_api::backups::{SourceKind, StoreOptions};
use object_store::{Access, Location, Store};

use crate::context::Context;
use crate::stores::{self, Remembered};

/// An open store.
pub(super) struct Repository {
    pub(super) location: Location,
    pub(super) access: Access,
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

/// Whether the folder is below the default store, where Borealis creates and removes folders.
pub(super) fn is_in_default_store(context: &Context<'_>, folder: &Path) -> Result<bool> {
    let (store, folder) = (
        Remembered::load(context.home)?.default_store(context.home)?,
        Location::Folder(folder.to_owned()),
    );
    Ok(store.is_some_and(|store| store.contains(&folder) && !store.is_same(&folder)))
}

/// Creates the destination of a copy or an export, if it is a folder in the default store. One of root's would be closed to the daemons.
pub(super) fn create_destination(context: &Context<'_>, url: &str, options: &StoreOptions) -> Result<()> {
    if let Location::Folder(folder) = stores::location(url)?
        && options.credential_source == Some(SourceKind::Stored)
        && !rustix::process::geteuid().is_root()
        && is_in_default_store(context, &folder)?
    {
        make_folder(&folder)?;
    }
    Ok(())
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
        Ok(Repository {
            location,
            access,
            store,
        })
    }

    /// The cluster's backup, with its stored settings.
    pub(super) fn own(context: &Context<'_>) -> Result<Repository> {
        Repository::source(context, None)
    }

    /// The store at `url` or else the cluster's backup, with stored settings.
    pub(super) fn source(context: &Context<'_>, url: Option<&str>) -> Result<Repository> {
        Repository::open(context, url, &StoreOptions::stored())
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

    /// The objects that a restore of the snapshot reads.
    pub(super) fn snapshot_plan(&self, catalog: &Catalog, name: &str) -> Result<Plan> {
        catalog
            .plan(&*self.store, &Wanted::Snapshot(name.to_owned()))
            .map_err(explain)
    }
}
