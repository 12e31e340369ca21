//! Writes a volume as a data directory of stock PostgreSQL, which starts without recovery.
//!
//! Transactions that are running at the volume's position count as aborted, and unlogged relations are empty, as after a crash.
//!
//! Invariant: the control file is written last, so an unfinished directory does not start.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use compute::files::{at, make};
use compute::local_encryption::LocalEncryption;
use compute::system::now_us;
use compute::volume_reader::VolumeReader;
use pg_datadir::control_file::CONTROL_FILE;
use pg_datadir::fate::{self, Fate};
use pg_datadir::import::BLOCKS_PER_FILE;
use pg_datadir::{BootstrapDirectory, tablespaces};
use pg_wal::{Major, Marks};
use server_user::impersonate;
use tokio::task::JoinSet;
use units::{ForkKey, Lsn, PAGE_BYTES, RelationKey, VolumeId, fork};
use wire_format::SentPage;

use crate::catalog::init_forks;
use crate::config::EXPORT_READS_MAX;
use crate::data_files::{listing, read_control};
use crate::inheritance::{self, Unlogged};
use crate::{state, unlogged_key};

/// It divides [`BLOCKS_PER_FILE`], so no read spans two files.
const PAGES_AT_ONCE: u32 = 128;

/// Writes the directory, without settings files and without syncing it. A relation that `has_contents` rejects gets an empty file.
/// `progress` gets the bytes so far, and their total.
pub async fn write(
    reader: &VolumeReader,
    data: &Path,
    has_contents: &dyn Fn(RelationKey) -> bool,
    progress: &mut dyn FnMut(u64, u64),
) -> io::Result<()> {
    let marks = Marks::decode(&reader.marks).map_err(io::Error::other)?;
    let inputs = state::bootstrap_inputs(&reader.lead, &reader.catalog, marks, now_us() / 1_000_000).await;
    let mut inputs = inputs.map_err(io::Error::other)?;
    let major = inputs.control.major();
    inputs.marks.end = Lsn::from_raw(marks.end.raw().next_multiple_of(inputs.control.wal_file_bytes()));
    inputs
        .with_files
        .extend(reader.catalog.forks().keys().map(|fork| fork.relation));
    inputs.with_files.retain(|relation| !relation.is_status_array());
    let mut bootstrap = BootstrapDirectory::build(inputs).map_err(io::Error::other)?;
    impersonate(|| {
        bootstrap
            .directories
            .iter()
            .try_for_each(|folder| make(&data.join(folder)))
    })?;
    let (control_name, control) = bootstrap.files.pop().expect("the control file comes last");
    for (name, bytes) in bootstrap.files {
        write_at(&data.join(name), &bytes, 0)?;
    }
    for piece in bootstrap.wal {
        write_at(&data.join(piece.path), &piece.bytes, piece.offset)?.set_len(piece.file_bytes)?;
    }
    let forks = reader.catalog.forks();
    let is_wanted = |key: &ForkKey| match forks.contains_key(&key.relation.fork(fork::INIT)) {
        true => key.fork == fork::INIT,
        false => !key.relation.is_status_array() && has_contents(key.relation),
    };
    let wanted = Vec::from_iter(
        forks
            .iter()
            .filter(|(key, _)| is_wanted(key))
            .map(|(key, blocks)| (*key, *blocks)),
    );
    write_forks(reader, (major, data), &wanted, progress).await?;
    write_at(&data.join(control_name), &control, 0).map(drop)
}

async fn write_forks(
    reader: &VolumeReader,
    (major, data): (Major, &Path),
    forks: &[(ForkKey, u32)],
    progress: &mut dyn FnMut(u64, u64),
) -> io::Result<()> {
    let total: u64 = forks
        .iter()
        .map(|(_, blocks)| u64::from(*blocks) * PAGE_BYTES as u64)
        .sum();
    // An empty fork gets its file, too.
    let mut runs = forks.iter().flat_map(|(fork, blocks)| {
        let firsts = (0..(*blocks).max(1)).step_by(PAGES_AT_ONCE as usize);
        firsts.map(move |first| (fork.page(first), (blocks - first).min(PAGES_AT_ONCE)))
    });
    let (mut reads, mut done) = (JoinSet::new(), 0);
    loop {
        for (first, count) in runs.by_ref().take(EXPORT_READS_MAX - reads.len()) {
            let pages = reader.pages(first, count);
            reads.spawn_local(async move { (first, pages.await) });
        }
        let Some((first, pages)) = reads.join_next().await.transpose()? else {
            return Ok(());
        };
        let bytes = Vec::from_iter(pages?.iter().map(SentPage::bytes)).concat();
        let offset = u64::from(first.block % BLOCKS_PER_FILE) * PAGE_BYTES as u64;
        write_at(&data.join(tablespaces::file_of(major, first)), &bytes, offset)?;
        done += bytes.len() as u64;
        progress(done, total);
    }
}

fn write_at(path: &Path, bytes: &[u8], offset: u64) -> io::Result<File> {
    let opened = impersonate(|| {
        File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(path)
    });
    Ok(opened
        .and_then(|file| file.write_all_at(bytes, offset).map(|()| file))
        .map_err(at(path))?)
}

/// Adds the rows of the unlogged relations to a directory that [`write()`] has written. They exist only if one of the folders in `instances`
/// belongs to a writer that was shut down at the reader's position. Returns whether they do.
pub fn add_unlogged(
    (reader, volume): (&VolumeReader, VolumeId),
    (instances, encryption): (&Path, &LocalEncryption),
    data: &Path,
) -> io::Result<bool> {
    let kept_in = |old: &Path| inheritance::orderly_end(old, (volume, reader.last), encryption);
    let mut candidates = listing::names(instances)?
        .into_iter()
        .map(|name| instances.join(name).join("data"));
    let Some((kept, old)) = candidates.find_map(|old| Some((kept_in(&old).transpose()?, old))) else {
        return Ok(false);
    };
    let Unlogged { lsn, key } = kept?;
    impersonate(|| {
        let control = read_control(data)?;
        let first_files = init_forks(&reader.catalog).map(|(relation, _)| tablespaces::file(control.major(), relation));
        let first_files = first_files.collect();
        for (name, _) in listing::files(&old, control.major())? {
            if fate::of(&name, &first_files) == Fate::StaysInOrder {
                unlogged_key::copy(&name, (&old, key.as_ref()), (data, None)).map_err(at(name.as_ref()))?;
            }
        }
        fs::write(data.join(CONTROL_FILE), control.with_unlogged_lsn(lsn))
    })?;
    let started = || io::Error::other("the cluster was started while its unlogged tables were being copied");
    kept_in(&old)?.map(|_| true).ok_or_else(started)
}
