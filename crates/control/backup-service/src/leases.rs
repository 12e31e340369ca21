//! The leases of this directory's restores. Each has a file among the secrets, with a copy of the restore's `BackupSource`.
//! That file outlives the restore's own, so that the lease can be released.
//!
//! Invariant: a lease is renewed for as long as its restore's source file exists, by every storage node that runs.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use archive::{ArchiveError, LEASE_DAYS, Lease};
use daemon_clients::wait::Wait;
use object_store::Store;

use super::config::{read_secret, write_durably};
use super::explain;
use super::restore_files::RestoreFile;
use cluster_records::backup::BackupSource;
use cluster_records::files::remove_file;
use cluster_records::layout::Layout;

/// Between two looks at the files.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// Between two renewals, and two attempts at one.
const RENEWAL_PAUSE: Duration = Duration::from_secs(600);
/// How long a store may take to list a new lease.
const LISTING_LIMIT: Duration = Duration::from_secs(5);

/// A copy of the directory has a lease of its own: it may need the objects for longer than its original.
fn lease(home: &Layout, archive: u64) -> Result<Lease> {
    Ok(Lease(archive ^ std::fs::metadata(home.secret_file(""))?.ino()))
}

fn now_us() -> u64 {
    compute::system::now_us().unsigned_abs()
}

/// Takes the lease of a restore whose source is kept.
pub(super) fn take(home: &Layout, archive: u64, source: &BackupSource, store: &dyn Store) -> Result<()> {
    write_durably(&RestoreFile::Lease.path(home, archive), source)?;
    let (lease, wait) = (lease(home, archive)?, Wait::up_to(LISTING_LIMIT).with_costly_probes());
    loop {
        match lease.renew(store, now_us()) {
            Err(ArchiveError::Unlisted(_)) if wait.pause() => {}
            taken => {
                let consequence = "the store accepts no lease, so its backup may delete data that is not fetched yet";
                return taken.map_err(explain).context(consequence);
            }
        }
    }
}

/// Renews and releases the directory's leases, for as long as the process lives.
pub(super) fn tend(home: &Layout) -> ! {
    let mut renewed_at = BTreeMap::new();
    loop {
        if let Err(error) = look(home, &mut renewed_at) {
            tracing::debug!("restore.lease: {error:#}");
        }
        std::thread::sleep(LOOK_PAUSE);
    }
}

fn look(home: &Layout, renewed_at: &mut BTreeMap<u64, Instant>) -> Result<()> {
    let archives = RestoreFile::Lease.archives(home)?;
    renewed_at.retain(|archive, _| archives.contains(archive));
    for archive in archives {
        let lease = lease(home, archive)?;
        let open = |file: RestoreFile| -> Result<Option<Box<dyn Store>>> {
            let source: Option<BackupSource> = read_secret(&file.path(home, archive))?;
            Ok(source.map(|source| source.open()).transpose()?)
        };
        if !RestoreFile::Source.path(home, archive).try_exists()? {
            let release = |store: Option<Box<dyn Store>>| Ok(store.map_or(Ok(()), |store| lease.release(&*store))?);
            if let Err(error) = open(RestoreFile::Lease).and_then(release) {
                tracing::warn!("restore.release: the lease stays in the store until it is over: {error:#}");
            }
            remove_file(&RestoreFile::Lease.path(home, archive))?;
        } else if renewed_at.get(&archive).is_none_or(|at| RENEWAL_PAUSE <= at.elapsed()) {
            renewed_at.insert(archive, Instant::now());
            let renew =
                |store: Option<Box<dyn Store>>| Ok(store.map_or(Ok(()), |store| lease.renew(&*store, now_us()))?);
            if let Err(error) = open(RestoreFile::Source).and_then(renew) {
                tracing::warn!("restore.renew: the lease ends {LEASE_DAYS} days after its last renewal: {error:#}");
            }
        }
    }
    Ok(())
}
