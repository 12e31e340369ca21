//! Refuses backups that would outlive their host while their master key does not.

use anyhow::Result;
use backup_service::config;
use cluster_records::layout::Layout;
use daemon_clients::keys::{KeyFile, generated};
use key_service::MasterKey;
use object_store::Location;

use crate::stores::Remembered;

/// Checks the key of a new cluster, whose backup goes to the default store.
pub(crate) fn check_default_store(home: &Layout, master: &MasterKey) -> Result<()> {
    Remembered::load(home)?
        .default
        .map_or(Ok(()), |store| generated::require_exported(home, master, &store))
}

/// The same for a cluster's present key, and a repository that it is to write.
pub(super) fn check_repository(layout: &Layout, location: &Location) -> Result<()> {
    let record = KeyFile::record_of(layout)?;
    record.map_or(Ok(()), |record| {
        generated::require_exported(&layout.home(), &record.current.source().master, location)
    })
}

/// The same for a cluster's present repository, and a key that it is to get.
pub(crate) fn check_new_key(layout: &Layout, master: &MasterKey) -> Result<()> {
    config::load(layout)?.map_or(Ok(()), |config| {
        generated::require_exported(&layout.home(), master, &config.settings.location)
    })
}

/// The same for every generated key, and a store that is to become the default.
pub(super) fn check_store(home: &Layout, store: &Location) -> Result<()> {
    let mut keys = generated::list(home)?.into_iter().map(MasterKey::Generated);
    keys.try_for_each(|master| generated::require_exported(home, &master, store))
}
