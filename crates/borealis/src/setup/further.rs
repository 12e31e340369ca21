//! Making the folder of a further cluster, with the settings of another one.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use compute_postgresql::config::CERTIFICATES_FOLDER;
use compute_postgresql::settings_files::{AUTHENTICATION, AUTO_SETTINGS, SettingsFiles};
use proxy::ProxyConfig;

use super::{configuration, make_folder, next_instance, ports, random_hex, without_daemons, write_secret};
use crate::files::remove_folder;
use crate::layout::{Cluster, Further, Layout, Stage, write_atomically};
use crate::surface::order::NewCluster;

/// As long as a label in a host's name.
const NAME_BYTES_MAX: usize = 63;
/// What a further cluster's folder has; empty ones may be left out of a copy.
const FOLDERS: [&str; 5] = ["config", "run", "log", "instances", "secrets"];
/// Until the superuser has its new password, nobody gets in but through the socket of the directory's owner.
const NEWBORN_HBA: &str = "local all all trust\n";
/// What a copy of a database must not do a second time: take a subscription's changes away from the original, and run its jobs.
const WITHOUT_JOBS: [&str; 2] = ["max_logical_replication_workers = '0'", "cron.max_running_jobs = '0'"];

/// Where a newborn cluster keeps the rules for its clients meanwhile.
pub fn inherited_hba(layout: &Layout) -> PathBuf {
    layout.directory().join("pg_hba.conf.inherited")
}

/// Refuses a name that no cluster or snapshot can have; `kind` says which it is for.
pub fn check_spelling(kind: &str, name: &str) -> Result<()> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    ensure!(
        name.chars().all(is_plain) && name.starts_with(char::is_alphanumeric) && name.len() <= NAME_BYTES_MAX,
        "{name:?} is no name for a {kind}\nhint:  up to {NAME_BYTES_MAX} bytes of letters, digits, `-`, `_` and `.`, with a letter or \
         a digit first"
    );
    Ok(())
}

/// Refuses a name that cannot be, or is taken.
pub fn check_name(home: &Layout, name: &str) -> Result<()> {
    check_spelling("cluster", name)?;
    match home.clusters()?.iter().find(|(layout, _)| layout.name() == name) {
        Some((_, cluster)) if cluster.stage() == Stage::Unfinished => bail!(
            "a cluster {name} is being made, or its making broke off\nhint:  `borealis cluster remove {name}` removes what there is"
        ),
        Some(_) => bail!("there is a cluster {name} already\nhint:  `borealis cluster list` shows them"),
        None => Ok(()),
    }
}

/// Makes the folder of an unfinished cluster. After an error nothing of it is left.
pub fn create(home: &Layout, name: &str, new: &NewCluster) -> Result<Layout> {
    check_name(home, name)?;
    let further = Further::unfinished(name, random_hex(16)?, &new.origin);
    let layout = home.next_further(&further)?;
    match fill(&layout, further, new) {
        Ok(()) => Ok(layout),
        Err(error) => remove_folder(layout.directory()).and(Err(error)),
    }
}

fn fill(layout: &Layout, further: Further, new: &NewCluster) -> Result<()> {
    let like = layout.named(&new.like)?;
    let (first, model) = (Cluster::load(&layout.home())?, Cluster::load(&like)?);
    let mut cluster = Cluster {
        further: Some(further),
        layout: Some(layout.clone()),
        ..without_daemons(first.cluster, 0, first.ports)
    };
    cluster.port = match new.port {
        Some(port) => ports::require_free(&cluster, port)?,
        None => ports::behind(&cluster, first.port)?,
    };
    prepare(layout)?;
    write_secret(&layout.secret_file("password"), &random_hex(12)?)?;
    inherit_settings(&like, layout, new.with_jobs, new.files.as_deref())?;
    let entry = next_instance(&cluster, "instance")?;
    let writer = model.writer().context("no instance is the original's writer")?;
    let mut settings: compute_postgresql::config::InstanceConfig = configuration::read(&like, &writer.name)?;
    // The disk was measured out for one cluster.
    (settings.name, settings.cache_disk_bytes) = (entry.name.clone(), 0);
    configuration::store(layout, &entry.name, &settings)?;
    configuration::store(layout, "proxy", &configuration::read::<ProxyConfig>(&like, "proxy")?)?;
    cluster.instances.push(entry);
    // Last: a folder without it holds no cluster.
    cluster.store(layout)
}

/// Makes what is missing of its folders, and leads its PostgreSQL to the directory's library and certificates.
pub(super) fn prepare(layout: &Layout) -> Result<()> {
    let directory = layout.directory();
    FOLDERS.iter().try_for_each(|name| make_folder(&directory.join(name)))?;
    let link = directory.join("lib");
    if !link.is_symlink() {
        // A program that copied the directory has followed the link.
        remove_folder(&link)?;
        std::os::unix::fs::symlink("../../lib", &link).with_context(|| format!("make {}", link.display()))?;
    }
    let link = directory.join(CERTIFICATES_FOLDER);
    if !link.is_symlink() && !link.exists() {
        std::os::unix::fs::symlink(format!("../../{CERTIFICATES_FOLDER}"), &link)
            .with_context(|| format!("make {}", link.display()))?;
    }
    Ok(())
}

/// Copies PostgreSQL's settings files as far as they lie in the original's directory. Others are shared with it.
/// Files that were `archived` take the place of all of them.
pub fn inherit_settings(
    like: &Layout,
    layout: &Layout,
    with_jobs: bool,
    archived: Option<&[(String, Vec<u8>)]>,
) -> Result<()> {
    let within = |(name, text): &(String, Vec<u8>)| (like.directory().join(name), text.clone());
    let mut files = match archived {
        Some(files) => files.iter().map(within).collect(),
        None => SettingsFiles::read(like.directory()).files,
    };
    let [hba, ident] = AUTHENTICATION.map(|name| like.directory().join(name));
    for path in [&hba, &ident].into_iter().filter(|_| archived.is_none()) {
        let text = fs::read(path).with_context(|| format!("read {}", path.display()))?;
        files.insert(path.clone(), text);
    }
    let automatic = files.entry(like.directory().join(AUTO_SETTINGS)).or_default();
    *automatic = with_or_without_jobs(automatic, with_jobs);
    for (path, text) in &mut files {
        let Ok(within) = path.strip_prefix(like.directory()) else {
            continue;
        };
        if *path == hba {
            write_atomically(&inherited_hba(layout), &std::mem::replace(text, NEWBORN_HBA.into()))?;
        }
        let copy = layout.directory().join(within);
        copy.parent().map_or(Ok(()), make_folder)?;
        write_atomically(&copy, text)?;
    }
    Ok(())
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
