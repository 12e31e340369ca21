//! How the storage nodes reach the archives that restores have left data in: one file for each restore, among the directory's secrets.
//!
//! Invariant: a file is there before a layer names its number, and goes only when no node lacks anything.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use archive::{ArchiveError, Plan};
use bytes::Bytes;
use object_store::{Location, Store};
use storage_node::DiskSpace;
use units::ByteCount;
use volume::placement::DISK_FREE_BYTES_MIN;
use wire_format::versions::Origin;

use super::config::{read_secret, write_durably};
use super::restore_files::RestoreFile;
use super::{explain, leases};
use cluster_config::files::remove_file;
use cluster_config::layout::Layout;
use cluster_config::surface::backup::{ArchiveWay, Way};

/// Keeps a way, if it leads this user to the object that it names, and the store takes a lease. A link's share stands for one.
pub fn keep(home: &Layout, ArchiveWay { archive, way, object }: &ArchiveWay) -> Result<()> {
    let (store, file) = (way.open()?, RestoreFile::Way.path(home, *archive));
    let found = store.get_range(object, 0..1)?;
    found.ok_or_else(|| ArchiveError::Missing(object.clone()))?;
    write_durably(&file, way)?;
    match way {
        Way::Store { .. } => {
            leases::take(home, *archive, way, &*store).or_else(|error| remove_file(&file).and(Err(error)))
        }
        Way::Link { .. } => Ok(()),
    }
}

/// Refuses a plan that the archive has given up before its way was kept. From then on no sweep removes an object of it.
pub(super) fn require_kept(home: &Layout, archive: u64, store: &dyn Store, plan: &Plan) -> Result<()> {
    match read_secret(&RestoreFile::Way.path(home, archive))? {
        Some(Way::Link { .. }) => Ok(()),
        _ => archive::require_kept(store, plan).map_err(explain),
    }
}

/// The files of all ways.
pub fn files(home: &Layout) -> Result<Vec<PathBuf>> {
    RestoreFile::Way.paths(home)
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
    /// For the node whose files are in `directory`. From now on a thread of this process tends the leases of restores.
    pub fn new(home: Layout, directory: PathBuf) -> NodeArchives {
        let (stores, tended) = (Mutex::default(), home.clone());
        std::thread::spawn(move || leases::tend(&tended));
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
        let file = RestoreFile::Way.path(&self.home, archive);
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
        let disk = DiskSpace::of(&self.directory).map_err(|error| error.to_string())?;
        let (free, needed) = (ByteCount(disk.free_bytes), ByteCount(DISK_FREE_BYTES_MIN));
        match DISK_FREE_BYTES_MIN <= disk.free_bytes {
            true => Ok(()),
            false => Err(format!(
                "only {free} are left on the disk: fetching goes on above {needed}, which are kept for commits"
            )),
        }
    }
}
