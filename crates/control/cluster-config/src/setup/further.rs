//! Making the folder of a further cluster, with the settings of another one.

use anyhow::{Context, Result, bail, ensure};
use compute_postgresql::config::CERTIFICATES_FOLDER;
use proxy::ProxyConfig;
use serde_json::to_vec_pretty;

use super::{
    choose_metrics_address, configuration, next_instance, ports, random_hex, random_password, without_daemons,
    write_secret,
};
use crate::engines;
use crate::files::{make_folder, remove_folder, write_unsynced};
use crate::layout::{Cluster, Further, Layout, Stage};
use crate::surface::order::NewCluster;

/// As long as a label in a host's name.
const NAME_BYTES_MAX: usize = 63;
/// What a further cluster's folder has; empty ones may be left out of a copy.
const FOLDERS: [&str; 5] = ["config", "run", "log", "instances", "secrets"];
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

/// Makes the folder of an unfinished cluster, and returns the warnings about its settings. After an error nothing of it is left.
pub fn create(home: &Layout, name: &str, new: &NewCluster) -> Result<(Layout, Vec<String>)> {
    check_name(home, name)?;
    let further = Further::unfinished(name, random_hex(16)?, &new.origin);
    let layout = home.next_further(&further)?;
    match fill(&layout, further, new) {
        Ok(warnings) => Ok((layout, warnings)),
        Err(error) => remove_folder(layout.directory()).and(Err(error)),
    }
}

fn fill(layout: &Layout, further: Further, new: &NewCluster) -> Result<Vec<String>> {
    let like = layout.named(&new.like)?;
    let (first, model) = (Cluster::load(&layout.home())?, Cluster::load(&like)?);
    let mut cluster = Cluster {
        engine: new.engine,
        further: Some(further),
        layout: Some(layout.clone()),
        ..without_daemons(first.cluster, 0, first.ports)
    };
    cluster.port = match new.port {
        Some(port) => ports::require_free(&cluster, port)?,
        None => ports::behind(&cluster, first.port)?,
    };
    prepare(layout)?;
    write_secret(&layout.secret_file("password"), &random_password()?)?;
    let warnings = engines::of(new.engine).inherit_settings(&like, layout, new.with_jobs, new.files.as_ref())?;
    let entry = next_instance(&cluster, "instance")?;
    let writer = model.writer().context("no instance is the original's writer")?;
    let mut settings: compute_postgresql::config::InstanceConfig = configuration::read(&like, &writer.name)?;
    // The disk was measured out for one cluster.
    (settings.name, settings.cache_disk_bytes) = (entry.name.clone(), 0);
    write_unsynced(&layout.config_file(&entry.name), &to_vec_pretty(&settings)?)?;
    let proxy: ProxyConfig = configuration::read(&like, "proxy")?;
    write_unsynced(&layout.config_file("proxy"), &to_vec_pretty(&proxy)?)?;
    engines::of(new.engine).prepare_remote_access(layout, &layout.network()?)?;
    let daemons = [entry.name.clone(), "proxy".to_owned()];
    cluster.instances.push(entry);
    for name in &daemons {
        // Here it costs no sync of its own. The agent tries again, and warns.
        if let Err(error) = choose_metrics_address(&mut cluster, name) {
            tracing::debug!(name, %error, "metrics.address");
        }
    }
    let directory = layout.directory();
    io::sync_tree(layout.home().directory(), directory).with_context(|| format!("sync {}", directory.display()))?;
    // Last: a folder without it holds no cluster.
    cluster.store(layout).map(|()| warnings)
}

/// Makes what is missing of its folders, and leads its server to the directory's library and certificates.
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
