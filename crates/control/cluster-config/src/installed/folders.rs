//! The folder of PostgreSQL's programs that a host uses for each major version, recorded in `DIR/config/postgresql-programs.json`.
//!
//! The record makes daemons and later commands independent of the environment. It also keeps a build that is installed later, with
//! other extensions and collation libraries, from replacing the one that a cluster runs.
//!
//! Invariant: root runs a recorded program only if root controls it, because the directory's owner can change the record.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_records::engine_name::Series;
use cluster_records::files;
use cluster_records::layout::{Layout, write_atomically};
use pg_programs::{Folders, Major};

/// The folder of one version's programs. It is Debian's if that version is missing, so that errors name a plausible path.
pub fn postgresql_bin(layout: &Layout, major: Major) -> PathBuf {
    let mut recorded = recorded(layout).unwrap_or_else(|error| {
        tracing::warn!("postgresql.find: the recorded folders are ignored: {error:#}");
        Folders::new()
    });
    let found = recorded.remove(&major).or_else(|| pg_programs::find(major));
    found.unwrap_or_else(|| pg_programs::debian_folder(major))
}

/// The folders of all installed versions. The environment chooses only for versions that no cluster runs.
pub fn postgresql_folders(layout: &Layout) -> Result<Folders> {
    merged(layout, pg_programs::discover())
}

fn merged(layout: &Layout, discovered: Folders) -> Result<Folders> {
    let mut folders = recorded(layout)?;
    if discovered
        .iter()
        .any(|(major, folder)| folders.get(major) != Some(folder))
    {
        let clusters = if folders.is_empty() {
            Vec::new()
        } else {
            layout.clusters()?
        };
        let runs = |major| {
            clusters
                .iter()
                .any(|(_, one)| one.exists() && one.series() == Series::Postgresql(major))
        };
        folders.retain(|major, _| runs(*major) || !discovered.contains_key(major));
    }
    Ok(discovered.into_iter().chain(folders).collect())
}

/// Records the `discovered` folders of the versions that no cluster runs. Root must call it with the rights of the directory's owner.
pub fn remember(home: &Layout, discovered: Folders) -> Result<()> {
    record(home, &merged(home, discovered)?)
}

/// Records the folders for a start, at which the variable also replaces the programs of existing clusters.
pub fn remember_at_start(home: &Layout) -> Result<()> {
    record(home, &at_start(home)?)
}

pub(super) fn at_start(home: &Layout) -> Result<Folders> {
    Ok(postgresql_folders(home)?
        .into_iter()
        .chain(pg_programs::named())
        .collect())
}

fn file(layout: &Layout) -> PathBuf {
    layout.home().config_file("postgresql-programs")
}

/// The recorded folders that still have a server. A directory may have been copied from another host.
fn recorded(layout: &Layout) -> Result<Folders> {
    if !layout.home().cluster_file().exists() {
        return Ok(Folders::new());
    }
    let stored: BTreeMap<u32, PathBuf> = files::load_json(&file(layout))?.unwrap_or_default();
    let usable = |(number, mut folder): (u32, PathBuf)| {
        if rustix::process::geteuid().is_root() {
            folder = folder.canonicalize().ok().filter(|folder| belongs_to_root(folder))?;
        }
        Major::from_number(number).zip(pg_programs::has_server(&folder).then_some(folder))
    };
    Ok(stored.into_iter().filter_map(usable).collect())
}

fn belongs_to_root(folder: &Path) -> bool {
    const STICKY: u32 = 0o1000;
    folder.ancestors().all(|path| {
        path.metadata().is_ok_and(|found| {
            let is_closed = found.mode() & if found.gid() == 0 { 0o002 } else { 0o022 } == 0;
            found.uid() == 0 && (is_closed || path != folder && found.mode() & STICKY != 0)
        })
    })
}

fn record(home: &Layout, folders: &Folders) -> Result<()> {
    if recorded(home)? == *folders {
        return Ok(());
    }
    let stored = BTreeMap::from_iter(folders.iter().map(|(major, folder)| (major.number(), folder)));
    write_atomically(&file(home), &serde_json::to_vec_pretty(&stored)?)
}
