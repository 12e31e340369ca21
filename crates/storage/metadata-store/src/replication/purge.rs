//! Removes overwritten values from this host's files, after the secrets have been re-encrypted.
//!
//! redb keeps them in free pages, and etcd in its history, its free pages and its WAL. etcd has no call that truncates the WAL, but
//! it deletes a WAL file once that is full and precedes a snapshot. So the host sends transactions without effect until then.
//!
//! Invariant: every step can be repeated, and none changes the store's content or its members.

use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::files::{self, LocalMember};
use super::host::Host;
use crate::error::StoreError;
use crate::etcd::api::Api;
use crate::file::{remove_if_present, sync_name};
use crate::incarnation::Incarnation;
use crate::keys;
use crate::kv::{Snapshot, Store};

/// How long one call writes to etcd.
const STEP_TIME: Duration = Duration::from_secs(1);
/// The size of a transaction that fills the WAL file, which has 64 MB. etcd keeps up to 6,000 entries in memory whatever their size, so
/// repeated purges can hold that many times this size.
const PADDING_BYTES: usize = 16 << 10;

/// What the host has done so far. A new member begins again, because the leader may have sent it the old log.
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    revision: u64,
    /// The data directory of the host's member.
    member: Option<String>,
    /// The sequence number of the last WAL file that may have old values.
    last_wal_file: Option<u64>,
    is_complete: bool,
}

/// Continues to remove the values that were overwritten up to `revision`. Returns where some remain.
pub(crate) fn advance(host: &Host, revision: u64) -> Result<Option<String>, StoreError> {
    let (path, member) = (host.files.purge_record(), host.known().record.own.clone());
    let directory = member.as_ref().map(LocalMember::data_directory);
    let stored =
        files::load::<Progress>(&path)?.filter(|stored| (stored.revision, &stored.member) == (revision, &directory));
    let mut progress = stored.unwrap_or(Progress {
        revision,
        member: directory,
        ..Progress::default()
    });
    if progress.is_complete {
        return Ok(None);
    }
    if let Some(former) = host.files.former_data(member.as_ref())?.first() {
        return Ok(Some(format!(
            "{}, which belongs to a former etcd member",
            former.display()
        )));
    }
    if files::load::<Snapshot>(&host.files.snapshot())?.is_some_and(|snapshot| snapshot.revision < revision) {
        return Ok(Some(host.files.snapshot().display().to_string()));
    }
    // An etcd cluster that was created after that revision never had the values.
    if let Some(member) = member.filter(|member| member.incarnation <= Incarnation::of_revision(revision))
        && !purge_member(host, &member, &mut progress)?
    {
        return Ok(Some("etcd's WAL".to_owned()));
    }
    if !purge_file(host)? {
        return Ok(Some("a redb file that is being replaced".to_owned()));
    }
    progress.is_complete = true;
    tracing::info!(revision, "metadata.purge: the files have no overwritten values");
    files::save(&path, &progress).map(|()| None)
}

fn purge_file(host: &Host) -> Result<bool, StoreError> {
    let (_record, mut file) = (host.record(), host.file());
    if let Some(file) = file.as_mut() {
        let known = host.known();
        if known.is_sealed || known.file != Some(known.own.incarnation) {
            return Ok(false);
        }
        drop(known);
        file.rewrite(&host.files.redb)?;
    }
    for extension in ["superseded", "new"] {
        remove_if_present(&host.files.redb.with_extension(extension))?;
    }
    sync_name(&host.files.redb).map(|()| true)
}

fn purge_member(host: &Host, member: &LocalMember, progress: &mut Progress) -> Result<bool, StoreError> {
    let Some(etcd) = host.known().etcd.clone() else {
        return Ok(false);
    };
    let data = host.files.etcd.join(member.data_directory()).join("member");
    if progress.last_wal_file.is_none() {
        // After a linearizable read the member has received all old values. The compaction passes through its WAL behind them.
        etcd.view(Duration::ZERO).read(keys::HEADER)?;
        etcd.api.reclaim_space(&etcd.api.status()?)?;
        progress.last_wal_file = numbered_files(&data, "wal")?.last().map(|(sequence, _)| *sequence);
        files::save(&host.files.purge_record(), progress)?;
    }
    let is_purged = retire_wal(&etcd.api, &data, progress.last_wal_file)?;
    if is_purged {
        // If another host had requested the first compaction, it may still have been running during the defragmentation.
        etcd.api.reclaim_space(&etcd.api.status()?)?;
    }
    Ok(is_purged)
}

/// Returns whether the WAL files up to `last` are gone.
fn retire_wal(api: &Api, data: &Path, last: Option<u64>) -> Result<bool, StoreError> {
    let began = Instant::now();
    while began.elapsed() < STEP_TIME {
        let wal = numbered_files(data, "wal")?;
        let snapshot_index = numbered_files(data, "snap")?.last().map_or(0, |(_, index)| *index);
        let padding_bytes = match wal.iter().position(|(sequence, _)| last < Some(*sequence)) {
            Some(0) => return Ok(true),
            // etcd looks for files to delete every 30 seconds.
            Some(next) if wal[next].1 < snapshot_index => break,
            // etcd takes a snapshot after a number of entries, whatever their size.
            Some(_) => 0,
            None => PADDING_BYTES,
        };
        // etcd logs a transaction before it evaluates the condition, and no key has the revision 1.
        let padding = (keys::PADDING.to_owned(), " ".repeat(padding_bytes));
        api.commit(&[(keys::PADDING, 1)], &[padding], &[])?;
    }
    Ok(false)
}

/// The numbers in the names `wal/SEQUENCE-INDEX.wal` or `snap/TERM-INDEX.snap`, in ascending order.
fn numbered_files(data: &Path, kind: &str) -> Result<Vec<(u64, u64)>, StoreError> {
    let parse = |name: &str| {
        let (first, second) = name.strip_suffix(kind)?.strip_suffix('.')?.split_once('-')?;
        u64::from_str_radix(first, 16)
            .ok()
            .zip(u64::from_str_radix(second, 16).ok())
    };
    let mut numbers = Vec::from_iter(files::names_in(&data.join(kind))?.iter().filter_map(|name| parse(name)));
    numbers.sort_unstable();
    Ok(numbers)
}
