//! The bootstrap data directory on disk.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use async_commit::survival;
use bytes::Bytes;
use compute::files::{DirectoryError, at, make};
use pg_datadir::control_file::CONTROL_FILE;
use pg_datadir::{BootstrapDirectory, ControlFile};
use pg_local_files::{LocalFile, LocalKeys};
use pg_wal::Marks;
use server_user::impersonate;
use units::{Lsn, Position, VolumeId};
use volume::RecoveredVolume;
use wire_format::broker::TABLESPACE_LOCATIONS;
use wire_format::writer_epoch::{WRITER_EPOCH_FILE, WriterEpoch};

use crate::config::InstanceConfig;
use crate::derived_settings::wal_compression;
use crate::memory::{MemorySettings, note_starting_class};
use crate::server_keys::ServerKeys;
use crate::{inheritance, user_settings};

/// Writes the bootstrap data directory of a volume that was opened at `last`, the end of its last flush, around what stays of the data
/// directory that was there, which refers to the settings that users made, with notes of the locations that they named for tablespaces.
pub(crate) fn write<'a>(
    config: &InstanceConfig,
    bootstrap: &BootstrapDirectory,
    locations: impl Iterator<Item = (u32, &'a Bytes)>,
    (volume, last): (VolumeId, Position),
) -> Result<Option<ServerKeys>, DirectoryError> {
    let keys = ServerKeys::generate(&config.local_encryption);
    let unlogged_key = keys.as_ref().map(ServerKeys::unlogged);
    let unlogged_lsn = inheritance::take(config, volume, last, &bootstrap.unlogged, unlogged_key.as_ref())?;
    fill(
        config,
        (bootstrap, keys),
        locations,
        unlogged_lsn,
        MemorySettings::of(config, 1),
    )
}

/// The same for a reader, which keeps nothing of its own.
pub(crate) fn write_for_reader<'a>(
    config: &InstanceConfig,
    bootstrap: &BootstrapDirectory,
    locations: impl Iterator<Item = (u32, &'a Bytes)>,
) -> Result<Option<ServerKeys>, DirectoryError> {
    inheritance::take_as_reader(config)?;
    let readers = config.local_readers.names().map_err(at(&config.directory))?;
    fill(
        config,
        (bootstrap, ServerKeys::generate(&config.local_encryption)),
        locations,
        None,
        MemorySettings::of(config, readers.len()),
    )
}

/// Gives an isolated server the data directories of all instances, with the files that an operator has put there.
pub(crate) fn hand_over(config: &InstanceConfig) -> Result<(), DirectoryError> {
    let instances = config.directory.join("instances");
    for instance in fs::read_dir(&instances).map_err(at(&instances))? {
        let data = instance.map_err(at(&instances))?.path().join("data");
        server_user::hand_over(&data).map_err(at(&data))?;
    }
    Ok(())
}

/// Tells the library of the writer epoch that begins where the volume was opened, with these marks.
pub(crate) fn write_writer_epoch(
    config: &InstanceConfig,
    opened: &RecoveredVolume,
    marks: &Marks,
) -> Result<(), DirectoryError> {
    let writer_epoch = WriterEpoch {
        epoch: opened.path.epoch().raw(),
        previous_epoch: opened.last.epoch.raw(),
        first_transaction: marks.state.next_transaction,
    };
    let epoch_ends = survival::file(opened.path.branches().iter().map(|branch| branch.parent));
    let path = config.data_directory().join(survival::FILE);
    impersonate(|| fs::write(&path, epoch_ends)).map_err(at(&path))?;
    let path = config.data_directory().join(WRITER_EPOCH_FILE);
    impersonate(|| fs::write(&path, writer_epoch.to_text())).map_err(at(&path))
}

/// `unlogged_lsn` is known if the files of unlogged relations have stayed.
fn fill<'a>(
    config: &InstanceConfig,
    (bootstrap, keys): (&BootstrapDirectory, Option<ServerKeys>),
    locations: impl Iterator<Item = (u32, &'a Bytes)>,
    unlogged_lsn: Option<Lsn>,
    memory: MemorySettings,
) -> Result<Option<ServerKeys>, DirectoryError> {
    let data = config.data_directory();
    impersonate(|| {
        write_files(
            &data,
            (bootstrap, keys.as_ref().map(|keys| &keys.local)),
            locations,
            unlogged_lsn,
        )
    })?;
    let managed = config.latest_managed();
    note_starting_class(managed.usable_bytes());
    user_settings::refer(&config.directory, &data, &default_settings(config, memory), &managed).map(|()| keys)
}

fn write_files<'a>(
    data: &Path,
    (bootstrap, keys): (&BootstrapDirectory, Option<&LocalKeys>),
    locations: impl Iterator<Item = (u32, &'a Bytes)>,
    unlogged_lsn: Option<Lsn>,
) -> Result<(), DirectoryError> {
    for folder in &bootstrap.directories {
        make(&data.join(folder))?;
    }
    for (name, bytes) in &bootstrap.files {
        let path = data.join(name);
        match unlogged_lsn {
            Some(_) if bootstrap.unlogged.contains(name) && path.exists() => {}
            Some(lsn) if name == CONTROL_FILE => {
                let control = ControlFile::parse(bytes).map_err(|error| at(&path)(io::Error::other(error)))?;
                fs::write(&path, control.with_unlogged_lsn(lsn)).map_err(at(&path))?;
            }
            _ => write_file(&path, bytes, keys.zip(LocalFile::at(name))).map_err(at(&path))?,
        }
    }
    let notes = data.join(TABLESPACE_LOCATIONS);
    make(&notes)?;
    for (tablespace, location) in locations {
        let path = notes.join(tablespace.to_string());
        fs::write(&path, location).map_err(at(&path))?;
    }
    for piece in &bootstrap.wal {
        let path = data.join(&piece.path);
        let open = File::options().create(true).truncate(false).write(true).open(&path);
        let file = open.map_err(at(&path))?;
        file.set_len(piece.file_bytes).map_err(at(&path))?;
        let mut bytes = piece.bytes.to_vec();
        if let Some((keys, id)) = keys.zip(LocalFile::at(&piece.path)) {
            keys.apply_to_wal(id, piece.offset, &mut bytes);
        }
        file.write_all_at(&bytes, piece.offset).map_err(at(&path))?;
    }
    Ok(())
}

fn write_file(path: &Path, bytes: &[u8], encryption: Option<(&LocalKeys, LocalFile)>) -> io::Result<()> {
    let mut file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)?;
    match encryption {
        Some((keys, id)) => Ok(keys.open(id, file).pwrite_all(bytes, 0)?),
        None => file.write_all(bytes),
    }
}

/// The lines of settings that apply unless a user overrides them.
pub(crate) fn default_settings(config: &InstanceConfig, memory: MemorySettings) -> String {
    let mut defaults = memory.lines();
    defaults += &format!("wal_compression = {}\n", wal_compression(&config.postgresql_bin));
    // A scan of PostgreSQL 18 pins a buffer for each concurrent read, and a serverless instance may have few of them.
    let io_concurrency = if config.range_max.usable_bytes().is_some() {
        16
    } else {
        64
    };
    defaults += &format!("effective_io_concurrency = {io_concurrency}\nmaintenance_io_concurrency = 64\n");
    if config.offers_tls {
        defaults += "ssl = on\n";
    }
    if config.has_host_names {
        defaults += pg_settings::aurora::ANNOUNCEMENT;
    }
    if config.is_remote {
        // An unauthenticated client holds a process and a pool slot until the timeout.
        defaults += "authentication_timeout = 10s\n";
    }
    if config.cache_disk_bytes != 0 {
        defaults += &format!("borealis.cache_disk_size = {}MB\n", config.cache_disk_bytes >> 20);
    }
    defaults
}
