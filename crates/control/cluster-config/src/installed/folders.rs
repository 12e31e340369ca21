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

use super::packages;

/// The folder of one version's programs. It is Debian's if that version is missing, so that errors name a plausible path.
pub fn postgresql_bin(layout: &Layout, major: Major) -> PathBuf {
    let mut recorded = recorded(layout).unwrap_or_else(|error| {
        tracing::warn!("postgresql.find: the recorded folders are ignored: {error:#}");
        Folders::new()
    });
    let found = recorded.remove(&major).or_else(|| discover().remove(&major));
    found.unwrap_or_else(|| pg_programs::debian_folder(major))
}

/// The folders of all installed versions. The environment chooses only for versions that no cluster runs.
pub fn postgresql_folders(layout: &Layout) -> Result<Folders> {
    merged(layout, discover())
}

/// The versions that this process finds. Those of `borealis engine install` come last.
fn discover() -> Folders {
    let installed = |major| Some((major, packages::find(Series::Postgresql(major))?));
    (Major::ALL.into_iter().filter_map(installed))
        .chain(pg_programs::discover())
        .collect()
}

/// Whether a cluster of the directory has this series.
pub(super) fn is_run(layout: &Layout, series: Series) -> Result<bool> {
    Ok(layout
        .clusters()?
        .iter()
        .any(|(_, one)| one.exists() && one.series() == series))
}

fn merged(layout: &Layout, mut folders: Folders) -> Result<Folders> {
    for (major, recorded) in recorded(layout)? {
        if folders.get(&major).is_none_or(|found| *found == recorded) || is_run(layout, Series::Postgresql(major))? {
            folders.insert(major, recorded);
        }
    }
    Ok(folders)
}

/// The folders for a start, at which the variable also replaces the programs of existing clusters.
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
    let usable = |(number, folder)| {
        Major::from_number(number).zip(trusted(folder).filter(|folder| pg_programs::has_server(folder)))
    };
    Ok(stored.into_iter().filter_map(usable).collect())
}

/// A recorded path, unless this process is root's and another user could change what is there.
pub(super) fn trusted(path: PathBuf) -> Option<PathBuf> {
    match rustix::process::geteuid().is_root() {
        true => path.canonicalize().ok().filter(|path| belongs_to_root(path)),
        false => Some(path),
    }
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

pub(super) fn record(home: &Layout, folders: &Folders) -> Result<()> {
    if recorded(home)? == *folders {
        return Ok(());
    }
    let stored = BTreeMap::from_iter(folders.iter().map(|(major, folder)| (major.number(), folder)));
    write_atomically(&file(home), &serde_json::to_vec_pretty(&stored)?)
}
