//! What one data directory leaves to the next.
//!
//! A data directory is thrown away with its writer, but for what only it has (`pg_datadir::fate`). Files that PostgreSQL does not know
//! stay in any case. Unlogged relations and statistics stay if PostgreSQL ended in an orderly way and nobody wrote since: the
//! directory has a note that says where in the volume's history it stands, and the next writer epoch compares that with the end that it
//! opened, whichever instance's directory it is.
//!
//! Invariants:
//! - All of it stays, or none. It never moves: the next data directory is made around it. The note holds until the next writer epoch's
//!   PostgreSQL is about to start, and never again: a start that breaks off before costs nothing, wherever that is.
//! - Nobody works in a directory whose note holds: the history would have gone on.

mod files;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use compute::files::{DirectoryError, at, remove, replace};
use compute::local_encryption::LocalEncryption;
use encryption::KeyId;
use pg_datadir::fate::{self, Fate};
use serde::{Deserialize, Serialize};
use server_user::impersonate;
use supervision::working_for;
use units::{Epoch, Lsn, Position, VolumeId};

use crate::config::InstanceConfig;
use crate::unlogged_key::UnloggedKey;
use files::{change_key, copy_strangers, keep_only, sync_what_stays};

/// The note, in the data directory.
const NOTE: &str = "borealis_reign.json";
/// The folder beside a data directory in which an upgrade leaves what stays for the new major version.
pub(crate) const UPGRADED: &str = "upgraded";
/// Another one each time the machine starts.
const BOOT: &str = "/proc/sys/kernel/random/boot_id";

/// How long a killed writer may take to be gone before its directory is left to a later writer epoch.
const LEAVING_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// Whose data directory it is, and where it stands.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Note {
    volume: String,
    epoch: u64,
    /// How it ended; nothing before that, and after a crash.
    end: Option<End>,
}

/// An orderly end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct End {
    /// The end of the volume's log.
    lsn: u64,
    /// `ControlFile::unlogged_lsn`.
    unlogged_lsn: u64,
    /// The files are not synced: they are whole only as long as the machine runs.
    boot: Option<String>,
    /// Epoch and end of the first record of a writer epoch that may have broken off before its PostgreSQL started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<(u64, u64)>,
    /// The data key from which the key of the unlogged relations is derived, if they are encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    data_key: Option<KeyId>,
}

impl End {
    fn key(&self, encryption: &LocalEncryption) -> io::Result<Option<UnloggedKey>> {
        self.data_key
            .map(|source| UnloggedKey::of(encryption, source))
            .transpose()
    }
}

impl Note {
    fn read(data: &Path) -> Option<Note> {
        // One that cannot be read is none: then nothing stays that needs one.
        serde_json::from_slice(&impersonate(|| fs::read(data.join(NOTE))).ok()?).ok()
    }

    fn write(&self, data: &Path) -> Result<(), DirectoryError> {
        let note = data.join(NOTE);
        let text = serde_json::to_vec(self).map_err(|error| at(&note)(error.into()))?;
        impersonate(|| replace(&note, &text))
    }

    /// How the directory ended, if the volume ends there, too.
    fn end_at(&self, volume: VolumeId, last: Position) -> Option<&End> {
        let end = self.end.as_ref()?;
        let last = (last.epoch.raw(), last.lsn.raw());
        let is_there = ((self.epoch, end.lsn) == last || end.next == Some(last)) && self.volume == volume.to_string();
        let is_whole = end.boot.is_none() || end.boot == boot();
        (is_there && is_whole).then_some(end)
    }
}

fn boot() -> Option<String> {
    let id = fs::read_to_string(BOOT).ok()?;
    Some(id.trim().to_owned())
}

/// The unlogged relations of a data directory.
#[derive(Clone)]
pub(crate) struct Unlogged {
    /// The next LSN for pages of their indexes.
    pub(crate) lsn: Lsn,
    /// Their key, in an encrypted cluster.
    pub(crate) key: Option<UnloggedKey>,
}

/// Makes room for the bootstrap data directory of a volume that was opened at `last`, the end of its last flush: nothing is left in the
/// instance's data directory but what stays. `unlogged`: the first files of unlogged relations. If they stay, they get `key`, and their next LSN is returned.
pub(crate) fn take(
    config: &InstanceConfig,
    volume: VolumeId,
    last: Position,
    unlogged: &BTreeSet<String>,
    key: Option<&UnloggedKey>,
) -> Result<Option<Lsn>, DirectoryError> {
    let data = config.data_directory();
    let others = others(config)?;
    let end_of = |data: &Path| Note::read(data)?.end_at(volume, last).cloned();
    let mut end = end_of(&data);
    if end.is_none()
        && let Some(other) = others.iter().find(|other| end_of(other).is_some())
    {
        remove(&data)?;
        fs::rename(other, &data).map_err(at(other))?;
        end = end_of(&data);
    }
    if end.is_none() {
        // After a failover, what was put into the directory of the writer before is there, too.
        let epoch = |data: &Path| {
            Note::read(data)
                .filter(|note| note.volume == volume.to_string())
                .map(|note| note.epoch)
        };
        let latest = others.iter().max_by_key(|other| epoch(other));
        if let Some(latest) = latest.filter(|latest| epoch(&data) < epoch(latest)) {
            remove(&data)?;
            impersonate(|| copy_strangers(latest, &data, ""))?;
        }
    }
    let stays = |path: &str| match fate::of(path, unlogged) {
        Fate::Goes => path == NOTE && end.is_some(),
        Fate::StaysInOrder => end.is_some(),
        Fate::Stays => true,
    };
    keep_only(&data, &stays)?;
    let Some(end) = end else { return Ok(None) };
    let (lsn, source) = (Lsn::from_raw(end.unlogged_lsn), key.and_then(|key| key.source));
    if end.data_key != source || source.is_none() && key.is_some() {
        let stored = end.key(&config.local_encryption);
        let stored = if unlogged.is_empty() {
            None
        } else {
            stored.map_err(at(&data))?
        };
        // A crash in between must leave no note that holds.
        note_writer_epoch(config, volume, last.epoch)?;
        impersonate(|| change_key(&data, unlogged, stored.as_ref(), key))?;
        if source.is_some() {
            note_end(&data, (volume, last), lsn, source)?;
        }
    }
    Ok(Some(lsn))
}

/// Makes room for a reader's bootstrap data directory. It gets copies of the files that people put into the writer's data directory, such
/// as certificates.
pub(crate) fn take_as_reader(config: &InstanceConfig) -> Result<(), DirectoryError> {
    let (data, nothing) = (config.data_directory(), BTreeSet::new());
    keep_only(&data, &|path| fate::of(path, &nothing) == Fate::Stays)?;
    let writers = others(config)?
        .into_iter()
        .max_by_key(|other| Note::read(other).map(|note| note.epoch));
    writers.map_or(Ok(()), |writers| impersonate(|| copy_strangers(&writers, &data, "")))
}

/// Notes that the volume, which ends at `last`, will soon end at `next`, though nobody works in the directory yet.
pub(crate) fn expect(
    config: &InstanceConfig,
    volume: VolumeId,
    last: Position,
    next: Position,
) -> Result<(), DirectoryError> {
    let data = config.data_directory();
    let Some(end) = Note::read(&data).and_then(|note| note.end_at(volume, last).cloned()) else {
        return Ok(());
    };
    let note = Note {
        volume: volume.to_string(),
        epoch: last.epoch.raw(),
        end: Some(End {
            lsn: last.lsn.raw(),
            next: Some((next.epoch.raw(), next.lsn.raw())),
            ..end
        }),
    };
    note.write(&data)
}

/// Notes whose the directory is from now on. Whatever was noted before cannot hold any more: the writer epoch's first record is durable. So
/// nobody needs the directories of other instances, which may be large.
pub(crate) fn begin(config: &InstanceConfig, volume: VolumeId, epoch: Epoch) -> Result<(), DirectoryError> {
    let others = others(config)?;
    if !others.is_empty() {
        std::thread::spawn(|| remove_when_left(others));
    }
    note_writer_epoch(config, volume, epoch)
}

/// Notes whose the directory is from now on.
pub(crate) fn note_writer_epoch(config: &InstanceConfig, volume: VolumeId, epoch: Epoch) -> Result<(), DirectoryError> {
    let note = Note {
        volume: volume.to_string(),
        epoch: epoch.raw(),
        end: None,
    };
    note.write(&config.data_directory())
}

/// Notes that the writer epoch's PostgreSQL ended in an orderly way, and that the volume has all of its log, up to `last`.
pub(crate) fn end(
    config: &InstanceConfig,
    last: Position,
    Unlogged { lsn: unlogged_lsn, key }: Unlogged,
    unlogged: &BTreeSet<String>,
) -> Result<(), DirectoryError> {
    let data = config.data_directory();
    let of_another = || at(&data)(io::Error::other("it belongs to another writer epoch"));
    let mut note = Note::read(&data)
        .filter(|note| note.epoch == last.epoch.raw())
        .ok_or_else(of_another)?;
    let mut data_key = key.as_ref().and_then(|key| key.source);
    if key.is_some() && data_key.is_none() && !unlogged.is_empty() {
        let lasting = UnloggedKey::latest(&config.local_encryption).filter(|key| key.source.is_some());
        let Some(lasting) = lasting else {
            tracing::warn!("unlogged.keep: the unlogged tables are emptied, because this host lacks the data keys");
            return Ok(());
        };
        impersonate(|| change_key(&data, unlogged, key.as_ref(), Some(&lasting)))?;
        data_key = lasting.source;
    }
    let mut write = |boot: Option<String>| {
        note.end = Some(End {
            lsn: last.lsn.raw(),
            unlogged_lsn: unlogged_lsn.raw(),
            boot,
            next: None,
            data_key,
        });
        note.write(&data)
    };
    // Large files take their time, and the agent, which waits for this process, may lose patience.
    if let Some(boot) = boot() {
        write(Some(boot))?;
    }
    impersonate(|| sync_what_stays(&data, "", unlogged))?;
    write(None)
}

/// Makes the writer that opens the volume at `last` keep the unlogged relations and the statistics that were put into this directory.
/// The caller has synced them, and they are not encrypted.
pub fn note_orderly_end(
    data: &Path,
    volume: VolumeId,
    last: Position,
    unlogged_lsn: Lsn,
) -> Result<(), DirectoryError> {
    note_end(data, (volume, last), unlogged_lsn, None)
}

fn note_end(
    data: &Path,
    (volume, last): (VolumeId, Position),
    unlogged_lsn: Lsn,
    data_key: Option<KeyId>,
) -> Result<(), DirectoryError> {
    let end = End {
        lsn: last.lsn.raw(),
        unlogged_lsn: unlogged_lsn.raw(),
        boot: None,
        next: None,
        data_key,
    };
    Note {
        volume: volume.to_string(),
        epoch: last.epoch.raw(),
        end: Some(end),
    }
    .write(data)
}

/// The unlogged relations as of `last`, if this directory has them.
pub(crate) fn orderly_end(
    data: &Path,
    (volume, last): (VolumeId, Position),
    encryption: &LocalEncryption,
) -> io::Result<Option<Unlogged>> {
    let Some(end) = Note::read(data).and_then(|note| note.end_at(volume, last).cloned()) else {
        return Ok(None);
    };
    Ok(Some(Unlogged {
        lsn: Lsn::from_raw(end.unlogged_lsn),
        key: end.key(encryption)?,
    }))
}

/// Completes the folder [`UPGRADED`] for the writer that opens `volume` at `last`. The data directory stays valid for the old volume.
pub(crate) fn complete_upgraded(
    config: &InstanceConfig,
    end: (VolumeId, Position),
    Unlogged { lsn, key }: Unlogged,
    unlogged: &BTreeSet<String>,
) -> Result<(), DirectoryError> {
    let upgraded = config.instance_directory().join(UPGRADED);
    impersonate(|| {
        copy_strangers(&config.data_directory(), &upgraded, "").and_then(|()| sync_what_stays(&upgraded, "", unlogged))
    })?;
    note_end(&upgraded, end, lsn, key.and_then(|key| key.source))
}

/// The data directories of the other instances that are no readers, and those that upgrades have prepared.
fn others(config: &InstanceConfig) -> Result<Vec<PathBuf>, DirectoryError> {
    let (instances, own) = (config.directory.join("instances"), config.data_directory());
    let mut found = Vec::new();
    for instance in fs::read_dir(&instances).map_err(at(&instances))? {
        let data = instance.map_err(at(&instances))?.path().join("data");
        found.extend(Some(data.with_file_name(UPGRADED)).filter(|upgraded| upgraded.is_dir()));
        if data != own && data.is_dir() {
            found.push(data);
        }
    }
    // Afterwards: a reader is named before it makes its directory.
    let readers = config.readers.names().map_err(at(&config.directory))?;
    found.retain(|data| {
        !readers
            .iter()
            .any(|reader| *data == instances.join(reader).join("data"))
    });
    Ok(found)
}

/// Removes data directories in which nobody works any more. Those of a writer that is paused are left to a later writer epoch.
fn remove_when_left(mut directories: Vec<PathBuf>) {
    let deadline = Instant::now() + LEAVING_LIMIT;
    while !directories.is_empty() && Instant::now() < deadline {
        directories.retain(|data| {
            let removed = working_for(data)
                .map_err(at(data))
                .and_then(|processes| match processes.is_empty() {
                    true => remove(data).map(|()| true),
                    false => Ok(false),
                });
            removed.map(|removed| !removed).unwrap_or_else(|error| {
                tracing::warn!(%error, "instance.clear: another instance's data directory stays behind");
                false
            })
        });
        std::thread::sleep(PAUSE);
    }
}

#[cfg(test)]
mod tests;
