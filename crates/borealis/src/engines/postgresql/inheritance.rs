//! The settings that a further cluster gets of the one that it is made like.

use std::collections::btree_map::Entry;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use compute_postgresql::settings_files::{AUTHENTICATION, AUTO_SETTINGS, INHERITED_HBA, SettingsFiles};
use compute_postgresql::settings_that_worked::SettingsThatWorked;

use crate::engines::Files;
use crate::files::{make_folder, write_unsynced};
use crate::layout::Layout;

/// Until the superuser has its new password, nobody gets in but through the socket of the directory's owner.
const NEWBORN_HBA: &str = "local all all trust\n";
/// What a copy of a database must not do a second time: take a subscription's changes away from the original, and run its jobs.
const WITHOUT_JOBS: [&str; 2] = ["max_logical_replication_workers = '0'", "cron.max_running_jobs = '0'"];

/// Where a newborn cluster keeps the rules for its clients meanwhile.
pub fn inherited_hba(layout: &Layout) -> PathBuf {
    layout.directory().join(INHERITED_HBA)
}

/// Copies PostgreSQL's settings files as far as they lie in the original's directory. Others are shared with it.
/// Files that were `archived` take the place of all of them.
pub(super) fn inherit_settings(
    like: &Layout,
    layout: &Layout,
    with_jobs: bool,
    archived: Option<&Files>,
) -> Result<()> {
    let within = |(name, text): &(String, Vec<u8>)| (like.directory().join(name), text.clone());
    let (libraries, mut files) = match archived {
        Some(files) => (None, files.iter().map(within).collect()),
        None => {
            let read = SettingsFiles::read(like.directory());
            (libraries_if_they_worked(like, &read), read.files)
        }
    };
    let [hba, ident] = AUTHENTICATION.map(|name| like.directory().join(name));
    for path in [&hba, &ident] {
        if let Entry::Vacant(unread) = files.entry(path.clone()) {
            unread.insert(match archived {
                // What could not be read when the archive was written lets nobody in.
                Some(_) => Vec::new(),
                None => fs::read(path).with_context(|| format!("read {}", path.display()))?,
            });
        }
    }
    let automatic = files.entry(like.directory().join(AUTO_SETTINGS)).or_default();
    *automatic = with_or_without_jobs(automatic, with_jobs);
    for (path, text) in &mut files {
        let Ok(within) = path.strip_prefix(like.directory()) else {
            continue;
        };
        if *path == hba {
            write_unsynced(&inherited_hba(layout), &std::mem::replace(text, NEWBORN_HBA.into()))?;
        }
        let copy = layout.directory().join(within);
        copy.parent().map_or(Ok(()), make_folder)?;
        write_unsynced(&copy, text)?;
    }
    if let Some(libraries) = libraries {
        // The first start then does not ask PostgreSQL whether it takes them.
        let directory = layout.directory();
        SettingsThatWorked::new(directory, &SettingsFiles::read(directory), libraries).keep(directory)?;
    }
    Ok(())
}

/// The libraries that these settings preload, if PostgreSQL is known to have started with them.
fn libraries_if_they_worked(like: &Layout, files: &SettingsFiles) -> Option<String> {
    // The original's instance warns of a file that cannot be read.
    let worked = SettingsThatWorked::read(like.directory()).ok()??;
    worked.are(like.directory(), files).then_some(worked.libraries)
}

/// The text of `ALTER SYSTEM`, which wins over every other.
fn with_or_without_jobs(text: &[u8], with_jobs: bool) -> Vec<u8> {
    let is_ours = |line: &&[u8]| WITHOUT_JOBS.iter().any(|ours| ours.as_bytes() == *line);
    let kept = text
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty() && !is_ours(line));
    let added = WITHOUT_JOBS.iter().filter(|_| !with_jobs).map(|line| line.as_bytes());
    kept.chain(added)
        .flat_map(|line| [line, b"\n"])
        .flatten()
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_are_off_once_however_often_a_cluster_is_cloned_and_on_again_by_wish() {
        let own = b"work_mem = '8MB'\nmax_logical_replication_workers = '9'";
        let clone = with_or_without_jobs(own, false);
        assert!(clone.ends_with(b"= '9'\nmax_logical_replication_workers = '0'\ncron.max_running_jobs = '0'\n"));
        assert_eq!(with_or_without_jobs(&clone, false), clone);
        assert_eq!(with_or_without_jobs(&clone, true), [&own[..], b"\n"].concat());
    }
}
