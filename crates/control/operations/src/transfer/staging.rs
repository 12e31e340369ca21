//! The private copy on which stock PostgreSQL runs during an import.
//!
//! Of a directory that was shut down it has only the catalogs. Of one that needs recovery it has everything.
//!
//! Invariant: no link leads from the copy to the source, and recovery creates none.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_records::files::{remove_file, remove_folder};
use compute::files::{at, make};
use compute_postgresql::data_files::{DataFiles, listing};
use compute_postgresql::settings_files::AUTO_SETTINGS;
use control_api::require;
use pg_datadir::import::{ImportedFile, classify};
use pg_datadir::{ControlFile, origins, wal_file};
use supervision::{kill_until_gone, working_in};
use units::{Lsn, RelationKey};

use super::source::{BACKUP_LABEL, damaged};
use crate::context::Context;

const KILL_LIMIT: Duration = Duration::from_secs(10);

/// Removes a data directory, after ending the single-user server that a killed command may have left in it.
pub(super) fn remove(data: &Path) -> Result<()> {
    if let Ok(data) = data.canonicalize() {
        let servers = || {
            let working = working_in(&data)?.into_iter();
            let is_server = |pid| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"postgres\n");
            Ok(working.filter(|process| is_server(process.pid())).collect())
        };
        kill_until_gone("the server of an earlier attempt", KILL_LIMIT, servers)?;
    }
    remove_folder(data)
}

/// Copies what a server needs to read and change the catalogs of a directory that was shut down.
pub(super) fn copy_catalogs(
    context: &Context<'_>,
    (source, copy): (&Path, &Path),
    files: &DataFiles,
) -> io::Result<()> {
    let (catalogs, control) = (files.catalogs()?, &files.control);
    let checkpoint = [control.checkpoint_start(), Lsn::from_raw(files.marks.end.raw() - 1)];
    let mut wal = Vec::from(checkpoint.map(|lsn| wal_file(files.marks.state.timeline, lsn, control.wal_file_bytes())));
    wal.dedup();
    copy_files(
        context,
        (source, copy),
        control,
        &|relation| catalogs.contains(&relation),
        wal,
    )
}

/// Copies a directory that needs recovery. `tablespace_map` stays behind, because recovery would follow it to the original's folders.
pub(super) fn copy_all(context: &Context<'_>, (source, copy): (&Path, &Path), control: &ControlFile) -> io::Result<()> {
    let mut others = files_in(source, "pg_wal")?;
    others.extend(source.join(BACKUP_LABEL).exists().then(|| BACKUP_LABEL.to_owned()));
    copy_files(context, (source, copy), control, &|_| true, others)
}

fn copy_files(
    context: &Context<'_>,
    (source, copy): (&Path, &Path),
    control: &ControlFile,
    is_wanted: &dyn Fn(RelationKey) -> bool,
    others: Vec<String>,
) -> io::Result<()> {
    let mut files = listing::files(source, control.major())?;
    files.retain(|(name, _)| match classify(name) {
        Ok(ImportedFile::Fork { fork, .. }) => is_wanted(fork.relation),
        Ok(ImportedFile::Status { .. } | ImportedFile::Blob(_)) => true,
        Ok(ImportedFile::Ignored) | Err(_) => name == origins::PATH,
    });
    for name in [others, files_in(source, "pg_stat")?, vec!["PG_VERSION".to_owned()]].concat() {
        let path = source.join(&name);
        files.push((name, path.metadata().map_err(at(&path))?.len()));
    }
    let tablespaces = listing::tablespace_folders(source, control.major())?;
    for folder in pg_datadir::build::DIRECTORIES
        .iter()
        .copied()
        .chain(tablespaces.iter().map(String::as_str))
    {
        make(&copy.join(folder))?;
    }
    let (total, mut done) = (files.iter().map(|(_, bytes)| bytes).sum(), 0);
    for (name, _) in files {
        let path = source.join(&name);
        done += io::copy(
            &mut File::open(&path).map_err(at(&path))?,
            &mut create(&copy.join(name))?,
        )
        .map_err(at(&path))?;
        context.progress("staged", done, total);
    }
    Ok(())
}

/// Creates a file, and the folders above it.
pub(super) fn create(path: &Path) -> io::Result<File> {
    path.parent().into_iter().try_for_each(make)?;
    Ok(File::create(path).map_err(at(path))?)
}

fn files_in(data: &Path, folder: &str) -> io::Result<Vec<String>> {
    let names = listing::names(&data.join(folder))?
        .into_iter()
        .map(|name| format!("{folder}/{name}"));
    Ok(names.filter(|name| data.join(name).is_file()).collect())
}

/// Makes the next server replay the copy's own WAL and nothing else.
pub(super) fn prepare_recovery(copy: &Path, control: &ControlFile, bin: &Path) -> Result<()> {
    for name in [AUTO_SETTINGS, "standby.signal", "recovery.signal", "tablespace_map"] {
        remove_file(&copy.join(name))?;
    }
    let redo = match copy.join(BACKUP_LABEL) {
        label if label.exists() => {
            let text = String::from_utf8_lossy(&fs::read(label)?).into_owned();
            let start = text
                .strip_prefix("START WAL LOCATION: ")
                .and_then(|rest| rest.split(' ').next()?.parse().ok());
            start.with_context(|| damaged("backup_label has no start position"))?
        }
        _ => control.checkpoint().redo,
    };
    let ranges = wal_ranges(&listing::names(&copy.join("pg_wal"))?, redo, control.wal_file_bytes());
    require!(ranges.values().any(|(start, _)| *start == redo), InvalidState, "pg_wal lacks the WAL from {redo} on, which recovery needs";
        "take the backup with `pg_basebackup --wal-method=stream`, or copy its WAL files into pg_wal");
    for (timeline, (start, end)) in ranges {
        let mut dump = Command::new(bin.join("pg_waldump"));
        dump.args([
            format!("--timeline={timeline}"),
            format!("--start={start}"),
            format!("--end={end}"),
        ]);
        let output = dump
            .arg("--rmgr=Tablespace")
            .current_dir(copy.join("pg_wal"))
            .stdin(Stdio::null())
            .output();
        let output = output.context("start pg_waldump")?;
        // It reports the end of the WAL as an error. Recovery ends at the same record.
        require!(
            matches!(output.status.code(), Some(0 | 1)),
            Internal,
            "pg_waldump has failed ({})",
            output.status
        );
        require!(!String::from_utf8_lossy(&output.stdout).contains("desc: CREATE"), InvalidState,
            "the source's WAL creates a tablespace, so recovery would write into that tablespace's original folder";
            "import a backup that begins after the CREATE TABLESPACE");
    }
    Ok(())
}

/// The range of each timeline's files from `redo` on. The names are sorted.
fn wal_ranges(names: &[String], redo: Lsn, file_bytes: u64) -> BTreeMap<u32, (Lsn, Lsn)> {
    let mut ranges = BTreeMap::new();
    for number in names
        .iter()
        .filter(|name| name.len() == 24)
        .flat_map(|name| u128::from_str_radix(name, 16))
    {
        let [timeline, high, low] = [64, 32, 0].map(|shift| (number >> shift) as u32);
        let start = (u64::from(high) << 32).saturating_add(u64::from(low) * file_bytes);
        let (start, end) = (
            Lsn::from_raw(start).max(redo),
            Lsn::from_raw(start.saturating_add(file_bytes)),
        );
        if start < end {
            ranges.entry(timeline).or_insert((start, end)).1 = end;
        }
    }
    ranges
}
