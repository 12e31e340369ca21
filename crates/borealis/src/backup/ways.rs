//! How the storage nodes reach the archives that restores have left data in: one file for each restore, among the directory's secrets.
//!
//! Invariant: a file is there before a layer names its number, and goes only when no node lacks anything.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use archive::ArchiveError;
use bytes::Bytes;
use object_store::{Location, Store};
use units::ByteCount;
use volume::placement::DISK_FREE_BYTES_MIN;
use wire_format::versions::Origin;

use super::config::{read_secret, write_durably};
use crate::layout::Layout;
use crate::surface::backup::{ArchiveWay, Way};

const FILE_PREFIX: &str = "restore-";

impl Way {
    /// The store that it leads to. A link is followed at once.
    pub fn open(&self) -> Result<Box<dyn Store>, ArchiveError> {
        match self {
            Way::Store { location, access } => Ok(location.open(access)?),
            Way::Link { link, authorities } => Ok(archive::open_share(link, authorities.as_deref())?.1),
        }
    }

    /// Without any secret.
    fn name(&self) -> String {
        match self {
            Way::Store { location, .. } => location.to_string(),
            Way::Link { .. } => "the store of a shared snapshot".to_owned(),
        }
    }
}

fn file(home: &Layout, archive: u64) -> PathBuf {
    home.secret_file(&format!("{FILE_PREFIX}{archive:016x}.json"))
}

/// Keeps a way, if it leads this user to the object that it names.
pub fn keep(home: &Layout, way: &ArchiveWay) -> Result<()> {
    let found = way.way.open()?.get_range(&way.object, 0..1)?;
    found.ok_or_else(|| ArchiveError::Missing(way.object.clone()))?;
    write_durably(&file(home, way.archive), &way.way)
}

/// The files of all ways.
pub fn files(home: &Layout) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(home.secret_file(""))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(FILE_PREFIX) {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// Whether a restore may still read from this store. A link may lead anywhere.
pub(super) fn any_leads_to(home: &Layout, store: &Location) -> Result<bool> {
    for file in files(home)? {
        match read_secret(&file)? {
            Some(Way::Store { location, .. }) if location != *store => {}
            Some(_) => return Ok(true),
            None => {}
        }
    }
    Ok(false)
}

/// The archives, for one storage node.
pub struct NodeArchives {
    home: Layout,
    /// The node's own.
    directory: PathBuf,
    /// One that fails is opened anew: its file may have other credentials by then.
    stores: Mutex<BTreeMap<u64, Arc<dyn Store>>>,
}

impl NodeArchives {
    /// For the node whose files are in `directory`.
    pub fn new(home: Layout, directory: PathBuf) -> NodeArchives {
        let stores = Mutex::default();
        NodeArchives {
            home,
            directory,
            stores,
        }
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<dyn Store>>> {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn way(&self, archive: u64) -> Result<Way> {
        let file = file(&self.home, archive);
        read_secret(&file)?.with_context(|| format!("{} is missing", file.display()))
    }

    fn store(&self, archive: u64) -> Result<Arc<dyn Store>> {
        if let Some(store) = self.stores().get(&archive) {
            return Ok(store.clone());
        }
        let store: Arc<dyn Store> = self.way(archive)?.open()?.into();
        self.stores().insert(archive, store.clone());
        Ok(store)
    }
}

impl storage_node::Archives for NodeArchives {
    fn name(&self, archive: u64) -> String {
        self.way(archive).map_or("its store".to_owned(), |way| way.name())
    }

    fn read(&self, from: Origin, bytes: u64) -> Result<Bytes, String> {
        let store = self.store(from.archive);
        let read = store.and_then(|store| Ok(archive::read_range(&*store, from, bytes)?));
        read.map_err(|error| {
            self.stores().remove(&from.archive);
            format!("{}: {error:#}", self.name(from.archive))
        })
    }

    fn changed(&self, at: Origin) -> String {
        format!("{}: {}", self.name(at.archive), archive::changed(at))
    }

    fn require_room(&self) -> Result<(), String> {
        let disk = rustix::fs::statvfs(&self.directory).map_err(|error| error.to_string())?;
        match disk.f_bavail.saturating_mul(disk.f_frsize) {
            free if free < DISK_FREE_BYTES_MIN => Err(format!(
                "only {} are left on the disk, and are kept for commits",
                ByteCount(free)
            )),
            _ => Ok(()),
        }
    }
}
