//! Creating the directory of a host that joins others.
//!
//! Invariant: `cluster.json` is written last. Until then the directory keeps the identifier of its attempt, with which an
//! interrupted join gets the same name again.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result};
use cluster_records::files::{make_folder, remove_file};
use cluster_records::hosts::{self, Hosts};
use cluster_records::identity::random_hex;
use cluster_records::layout::{Cluster, Layout, Ports};
use cluster_records::place::Place;

use super::{FOLDERS, UNFINISHED, configure_proxy, configure_storage, disks, ports, refuse_others, write_secret};

const ATTEMPT_SECRET: &str = "join-attempt";

/// The identifier of an attempt that was interrupted.
pub fn earlier_attempt(home: &Layout) -> Result<Option<String>> {
    let path = home.secret_file(ATTEMPT_SECRET);
    match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => Ok(Some(
            text.with_context(|| format!("read {}", path.display()))?
                .trim()
                .to_owned(),
        )),
    }
}

/// Creates the folders, and returns the identifier of the attempt.
pub fn begin(home: &Layout) -> Result<String> {
    let directory = home.directory();
    refuse_others(directory)?;
    fs::set_permissions(directory, fs::Permissions::from_mode(0o700))?;
    fs::write(directory.join(UNFINISHED), "")?;
    FOLDERS
        .iter()
        .try_for_each(|folder| make_folder(&directory.join(folder)))?;
    let attempt = earlier_attempt(home)?.map_or_else(|| random_hex(32), Ok)?;
    write_secret(&home.secret_file(ATTEMPT_SECRET), &attempt)?;
    Ok(attempt)
}

/// Completes the directory with a member's top `cluster.json`, of which it keeps nothing that is local to that member.
pub fn complete(home: &Layout, hosts: &Hosts, theirs: Cluster, range: Option<Ports>) -> Result<Cluster> {
    let mut cluster = Cluster {
        // The agent renders the latest generation, and thereby configures this host's instances.
        generation: 0,
        stopped: Vec::new(),
        metrics: Default::default(),
        ports: range,
        place: Some(Place::of(home.directory())?),
        layout: None,
        ..theirs
    };
    cluster
        .instances
        .retain(|instance| !instance.retired && !hosts::is_local(Some(hosts), &instance.host));
    for at in 0..cluster.storage.len() {
        if hosts::is_local(Some(hosts), &cluster.storage[at].host) {
            cluster.storage[at].port = ports::next(&cluster)?;
            configure_storage(home, &cluster.storage[at])?;
        }
    }
    configure_proxy(home)?;
    hosts.store(home)?;
    cluster.store(home)?;
    let mut own = cluster
        .storage
        .iter()
        .filter(|node| hosts::is_local(Some(hosts), &node.host));
    own.try_for_each(disks::create_folder)?;
    remove_file(&home.directory().join(UNFINISHED))?;
    remove_file(&home.secret_file(ATTEMPT_SECRET))?;
    Cluster::load(home)
}
