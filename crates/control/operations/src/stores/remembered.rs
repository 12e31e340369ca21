//! The record of the default store, and of the access settings of stores that outlive their clusters.

use anyhow::{Context as _, Result};
use backup_service::config;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use cluster_records::records;
use control_api::backups::{REMEMBERED_STORES_MAX, Stores};
use control_api::{error, require};
use metadata_store::Transaction;
use object_store::{Access, Location};
use serde::{Deserialize, Serialize};

const KEY: &str = "backup-stores";

/// It holds credentials.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Remembered {
    pub(crate) default: Option<Location>,
    stores: Vec<(Location, Access)>,
    #[serde(skip)]
    revision: u64,
}

impl Remembered {
    pub(crate) fn load(home: &Layout) -> Result<Remembered> {
        let (remembered, revision) = records::get(&home.store()?, KEY)?.unwrap_or_default();
        Ok(Remembered { revision, ..remembered })
    }

    /// Fails if another process has changed the record since it was loaded.
    pub(crate) fn save(self, home: &Layout) -> Result<Stores> {
        let mut transaction = Transaction::default();
        transaction.expect.push((KEY.to_owned(), self.revision));
        transaction.put.push((KEY.to_owned(), serde_json::to_string(&self)?));
        records::commit(&home.store()?, &transaction)?;
        self.describe(home)
    }

    pub(crate) fn describe(&self, home: &Layout) -> Result<Stores> {
        let default = self.default_store(home)?;
        Ok(Stores {
            is_local: default != self.default,
            default: default.map(String::from),
            remembered: self.stores.iter().map(|(location, _)| location.to_string()).collect(),
        })
    }

    /// A folder of one host cannot be the default of several, because the backup follows the writer.
    pub(crate) fn default_store(&self, home: &Layout) -> Result<Option<Location>> {
        let local = Hosts::load(home)?
            .is_none()
            .then(|| Location::Folder(home.backups_folder()));
        Ok(self.default.clone().or(local))
    }

    /// The settings of the innermost store that contains `location`.
    pub(crate) fn access(&self, location: &Location) -> Option<&Access> {
        let containing = self.stores.iter().filter(|(store, _)| store.contains(location));
        containing
            .max_by_key(|(store, _)| store.to_string().len())
            .map(|(_, access)| access)
    }

    /// The settings replace those of all stores within `location`.
    pub(crate) fn remember(&mut self, location: Location, access: Access) -> Result<()> {
        self.stores.retain(|(store, _)| !location.contains(store));
        require!(self.stores.len() < REMEMBERED_STORES_MAX, LimitExceeded, "{REMEMBERED_STORES_MAX} stores are remembered already";
            "`borealis backup store forget URL` removes one");
        self.stores.push((location, access));
        Ok(())
    }

    pub(crate) fn forget(&mut self, location: &Location) -> Result<()> {
        let index = self.stores.iter().position(|(store, _)| store == location);
        self.stores.remove(
            index.context(
                error!(NotFound, "{location} is not remembered"; "`borealis backup store` lists the stores"),
            )?,
        );
        self.default.take_if(|default| default == location);
        Ok(())
    }
}

/// The settings of the backup that is at `location`, or of a remembered store that contains it, or else of the default bucket.
pub(super) fn stored_access(home: &Layout, location: &Location) -> Result<Access> {
    if let Some((_, settings)) = config::writer_of(home, location)? {
        return Ok(settings.access);
    }
    let remembered = Remembered::load(home)?;
    let bucket = remembered
        .default
        .iter()
        .filter(|default| matches!(default, Location::Bucket { .. }));
    let access = [location]
        .into_iter()
        .chain(bucket)
        .find_map(|store| remembered.access(store));
    access.cloned().context(error!(InvalidConfiguration, "no credentials are stored for {location}"; "`borealis backup store set URL` stores them"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_store_applies_until_an_outer_one_is_set_again() -> Result<()> {
        let url = |text: &str| text.parse::<Location>().unwrap();
        let access = |region: &str| Access {
            region: Some(region.to_owned()),
            ..Access::default()
        };
        let mut remembered = Remembered::default();
        remembered.remember(url("s3://b/all"), access("outer"))?;
        remembered.remember(url("s3://b/all/shop"), access("inner"))?;
        assert_eq!(remembered.access(&url("s3://b/all/shop")), Some(&access("inner")));
        assert_eq!(remembered.access(&url("s3://b/all/shop-2")), Some(&access("outer")));
        assert_eq!(remembered.access(&url("s3://b/allowed")), None);
        remembered.remember(url("s3://b/all"), access("new"))?;
        assert_eq!(remembered.access(&url("s3://b/all/shop")), Some(&access("new")));
        Ok(())
    }
}
