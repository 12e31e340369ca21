//! How the storage nodes reach the archives that restores have left data in: one file for each restore, among the directory's
//! secrets.
//!
//! Invariant: a file is there before a layer names its number, and goes only when no node lacks anything.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use archive::{ArchiveError, Plan};
use bytes::Bytes;
use io::DiskSpace;
use object_store::{Location, Store};
use units::ByteCount;
use volume::placement::DISK_FREE_BYTES_MIN;
use wire_format::versions::Origin;

use super::config::{read_secret, write_durably};
use super::restore_files::RestoreFile;
use super::{explain, leases};
use cluster_records::backup::{BackupSource, RestoreSource};
use cluster_records::files::remove_file;
use cluster_records::layout::Layout;

/// Stores a source, if this user can read the object that it names and the store accepts a lease. A share link needs no lease.
pub fn keep(
    home: &Layout,
    RestoreSource {
        archive,
        source,
        object,
    }: &RestoreSource,
) -> Result<()> {
    let (store, file) = (
        source.open().map_err(explain)?,
        RestoreFile::Source.path(home, *archive),
    );
    let found = store.get_range(object, 0..1).map_err(|error| explain(error.into()))?;
    found.ok_or_else(|| explain(ArchiveError::Missing(object.clone())))?;
    write_durably(&file, source)?;
    match source {
        BackupSource::Store { .. } => {
            leases::take(home, *archive, source, &*store).or_else(|error| remove_file(&file).and(Err(error)))
        }
        BackupSource::Link { .. } => Ok(()),
    }
}

/// Refuses a plan that the archive has given up before its source was kept. From then on no sweep removes an object of it.
pub(super) fn require_kept(home: &Layout, archive: u64, store: &dyn Store, plan: &mut Plan) -> Result<()> {
    match read_secret(&RestoreFile::Source.path(home, archive))? {
        Some(BackupSource::Link { .. }) => Ok(()),
        _ => archive::require_kept(store, plan).map_err(explain),
    }
}

/// The files of all sources.
pub fn files(home: &Layout) -> Result<Vec<PathBuf>> {
    RestoreFile::Source.paths(home)
}

/// Whether a restore may still read from this store. A link may lead anywhere.
pub(super) fn any_leads_to(home: &Layout, store: &Location) -> Result<bool> {
    for file in files(home)? {
        match read_secret(&file)? {
            Some(BackupSource::Store { location, .. }) if location != *store => {}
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

    fn source(&self, archive: u64) -> Result<BackupSource> {
        let file = RestoreFile::Source.path(&self.home, archive);
        read_secret(&file)?.with_context(|| format!("{} is missing", file.display()))
    }

    fn store(&self, archive: u64) -> Result<Arc<dyn Store>> {
        if let Some(store) = self.stores().get(&archive) {
            return Ok(store.clone());
        }
        let store: Arc<dyn Store> = self.source(archive)?.open()?.into();
        self.stores().insert(archive, store.clone());
        Ok(store)
    }
}

impl storage_node::Archives for NodeArchives {
    fn name(&self, archive: u64) -> String {
        self.source(archive)
            .map_or("its store".to_owned(), |source| source.name())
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
                "only {free} are left on the disk: fetching resumes above {needed}, which are kept for commits"
            )),
        }
    }
}
