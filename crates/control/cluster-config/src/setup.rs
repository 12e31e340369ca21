//! Making a cluster's directory.

pub mod additional;
pub mod arrival;
pub mod certificates;
pub mod configuration;
mod data_keys;
pub mod disks;
pub mod endpoints;
pub mod joining;
pub mod ports;
pub mod region;
pub mod writers;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use cluster_records::engine_name::{EngineName, Series};
use cluster_records::files::{make_folder, remove_file, remove_folder};
use cluster_records::hosts::Hosts;
use cluster_records::identity::Identity;
use cluster_records::identity::random_hex;
use cluster_records::layout::{
    Additional, Cluster, ENCRYPTED_FORMAT_VERSION, FORMAT_VERSION, InstanceEntry, Layout, Ports, StorageEntry,
};
use cluster_records::place::Place;
use cluster_records::validation;
use compute_postgresql::config::InstanceConfig;
use daemon_clients::keys::{KeyFile, KeyVersion};
use metadata_store::ControlConfig;
use proxy::ProxyConfig;
use storage_node::StorageConfig;
use volume::SegmentKinds;

use crate::engines;

const ZONES: [&str; 6] = ["a", "a", "b", "b", "c", "c"];
/// What may be in a directory that is not a cluster yet.
const OURS_ALREADY: [&str; 2] = ["bin", "lib"];
/// Stands in the directory from the first step of its making to the last: what a broken-off `up` left is made anew.
const UNFINISHED: &str = "unfinished";
const FOLDERS: [&str; 8] = [
    "config",
    "run",
    "log",
    "control",
    "lib",
    "storage",
    "instances",
    "secrets",
];

/// A new password for the administrator's account.
pub fn random_password() -> Result<String> {
    random_hex(12)
}

/// Chooses where a daemon tells its metrics, if nobody did yet. Whether one was chosen: then the cluster has to be stored.
pub fn choose_metrics_address(cluster: &mut Cluster, name: &str) -> Result<bool> {
    if cluster.metrics.contains_key(name) {
        return Ok(false);
    }
    let port = ports::next(cluster)?;
    cluster.metrics.insert(name.to_owned(), format!("127.0.0.1:{port}"));
    Ok(true)
}

/// Creates or replaces a file that only its owner may read, atomically and durably. A newline is appended.
pub fn write_secret(path: &Path, text: &str) -> Result<()> {
    io::replace_file(path, format!("{text}\n").as_bytes(), io::Access::OwnerOnly)
        .with_context(|| format!("write {}", path.display()))
}

/// What a new volume is like, as far as it is not as usual.
#[derive(Clone, Default, Debug)]
pub struct NewVolume {
    /// Whose log it keeps.
    pub series: Series,
    /// Size of a protection group.
    pub group_bytes: Option<u64>,
    /// Size of a stripe.
    pub stripe_bytes: Option<u64>,
    /// Which kinds of segments its groups have.
    pub segments: SegmentKinds,
    /// Its keys, if it is encrypted from the start.
    pub keys: Option<KeyVersion>,
}

/// What every cluster's file begins as.
fn without_daemons(identity: String, port: u16, ports: Option<Ports>) -> Cluster {
    Cluster {
        format_version: FORMAT_VERSION,
        cluster: identity,
        identity: Identity::default(),
        generation: 0,
        is_vacant: false,
        has_deletion_protection: false,
        writers: Default::default(),
        scaling: Default::default(),
        engine: EngineName::default(),
        major: None,
        port,
        storage: Vec::new(),
        instances: Vec::new(),
        successors: Vec::new(),
        reader_port: None,
        allow: Default::default(),
        exposure: Default::default(),
        endpoints: Vec::new(),
        stopped: Vec::new(),
        metrics: BTreeMap::new(),
        ports,
        place: None,
        is_stopped: false,
        further: None,
        layout: None,
    }
}

/// Makes the cluster in an empty directory. One that is `restored` comes to life as a further cluster does.
pub fn create(
    layout: &Layout,
    port: u16,
    ports: Option<Ports>,
    initdb_arguments: &[String],
    volume: NewVolume,
    restored: Option<Additional>,
) -> Result<Cluster> {
    let cluster = Cluster {
        further: restored,
        ..prepare(layout, port, ports, initdb_arguments, volume)?
    };
    complete(layout, &cluster).map(|()| cluster)
}

/// Writes everything but the cluster's file.
fn prepare(
    layout: &Layout,
    port: u16,
    ports: Option<Ports>,
    initdb_arguments: &[String],
    volume: NewVolume,
) -> Result<Cluster> {
    let directory = layout.directory();
    make_folder(directory)?;
    refuse_others(directory)?;
    clear(directory)?;
    fs::set_permissions(directory, fs::Permissions::from_mode(0o700))?;
    fs::write(directory.join(UNFINISHED), "")?;
    FOLDERS
        .iter()
        .try_for_each(|folder| make_folder(&directory.join(folder)))?;
    write_secret(&layout.cluster_secret_file(), &random_hex(32)?)?;
    write_secret(&layout.secret_file("password"), &random_password()?)?;
    for (name, text) in engines::of(volume.series.engine()).first_files() {
        fs::write(directory.join(name), text)?;
    }
    let mut cluster = Cluster {
        identity: Identity::new()?,
        engine: volume.series.engine(),
        major: volume.series.stored(),
        place: Some(Place::of(directory)?),
        ..without_daemons(random_hex(16)?, port, ports)
    };
    for (zone, number) in ZONES.iter().zip(1..) {
        let port = ports::next(&cluster)?;
        cluster.storage.push(StorageEntry {
            name: format!("storage-{number}"),
            zone: (*zone).to_owned(),
            port,
            host: None,
            disk: None,
        });
    }
    for entry in &cluster.storage {
        configure_storage(layout, entry)?;
    }
    if let Some(version) = volume.keys.clone() {
        let clusters = [(cluster.key_owner(layout), version.into())].into();
        KeyFile {
            clusters,
            ..KeyFile::default()
        }
        .store(layout)?;
        cluster.format_version = ENCRYPTED_FORMAT_VERSION;
    }
    add_instance(layout, &mut cluster, initdb_arguments, volume)?;
    configure_proxy(layout)?;
    Ok(cluster)
}

/// The cluster's file comes last, because a directory without it holds no cluster.
fn complete(layout: &Layout, cluster: &Cluster) -> Result<()> {
    cluster.store(layout)?;
    remove_file(&layout.directory().join(UNFINISHED))
}

/// Takes the cluster out of a directory in which nothing runs, and whose volume nobody has used: the next making clears it.
pub fn abandon(layout: &Layout) -> Result<()> {
    fs::write(layout.directory().join(UNFINISHED), "")?;
    remove_file(&layout.cluster_file())
}

/// Refuses a directory that holds anything of another program.
pub fn refuse_others(directory: &Path) -> Result<()> {
    if directory.join(UNFINISHED).exists() {
        return Ok(());
    }
    for entry in fs::read_dir(directory).with_context(|| format!("list {}", directory.display()))? {
        let name = entry?.file_name();
        if !OURS_ALREADY.iter().any(|ours| name == *ours) {
            control_api::fail!(InvalidArgument, "{} is not empty and holds no cluster (it has {})", directory.display(), name.display(); "name an empty directory with --dir");
        }
    }
    Ok(())
}

/// Removes what a making that broke off left. No volume can be in it: daemons are started only when the cluster's file is
/// there.
fn clear(directory: &Path) -> Result<()> {
    if !directory.join(UNFINISHED).exists() {
        return Ok(());
    }
    for name in FOLDERS.iter().filter(|name| !OURS_ALREADY.contains(name)) {
        remove_folder(&directory.join(name))?;
    }
    Ok(())
}

fn configure_storage(layout: &Layout, entry: &StorageEntry) -> Result<()> {
    let settings = serde_json::json!({
        "name": entry.name,
        "zone": entry.zone,
        "directory": Path::new(entry.disk.as_deref().unwrap_or("storage")).join(&entry.name),
    });
    // Read back, so that defaults stand in the file for an operator who wants to change them.
    let settings: StorageConfig = serde_json::from_value(settings)?;
    configuration::store(layout, &entry.name, &settings)
}

/// The control process's settings, changed: what nobody names stays as it is.
pub fn configure_control(layout: &Layout, change: impl FnOnce(&mut ControlConfig)) -> Result<()> {
    let mut settings: ControlConfig = configuration::read_optional(layout, "control")?.unwrap_or_default();
    change(&mut settings);
    configuration::store(layout, "control", &settings)
}

/// Adds a storage node in this zone. The cluster has to be stored after that.
pub fn add_storage(
    layout: &Layout,
    cluster: &mut Cluster,
    zone: units::Zone,
    disk: Option<&str>,
) -> Result<StorageEntry> {
    let number = |node: &StorageEntry| node.name.strip_prefix("storage-")?.parse::<u32>().ok();
    let last = cluster.storage.iter().filter_map(number).max().unwrap_or(0);
    let entry = StorageEntry {
        name: format!("storage-{}", last + 1),
        zone: zone.to_string(),
        port: ports::next(cluster)?,
        host: cluster_records::hosts::Hosts::load(layout)?.map(|hosts| hosts.own),
        disk: disk.map(|disk| Path::new(disk).components().as_path().display().to_string()),
    };
    if let Some(disk) = disk.map(Path::new) {
        let is_writable = disk.is_dir() && rustix::fs::access(disk, rustix::fs::Access::WRITE_OK).is_ok();
        control_api::require!(is_writable, InvalidArgument, "{} is no writable directory", disk.display();
            "create it, and give it to the user that runs the daemons");
        let folder = disk.join(&entry.name);
        control_api::require!(!folder.exists(), AlreadyExists, "{} exists", folder.display(); "name another directory");
    }
    configure_storage(layout, &entry)?;
    cluster.storage.push(entry.clone());
    Ok(entry)
}

/// Deletes what a daemon that is no more has left: its folder below `parent`, and its settings.
pub fn remove_daemon(layout: &Layout, parent: &str, name: &str) -> Result<()> {
    remove_folder(&layout.directory().join(parent).join(name))?;
    remove_file(&compute::lease::path(&layout.directory().join("run"), name))?;
    remove_file(&compute::saved_volume::SavedVolume::path(layout.directory(), name))?;
    remove_file(&layout.config_file(name))
}

fn configure_proxy(layout: &Layout) -> Result<()> {
    let settings = serde_json::json!({
        "writer_file": "run/writer",
        "handover_socket": compute_postgresql::config::ENDPOINT_SOCKET,
    });
    let settings: ProxyConfig = serde_json::from_value(settings)?;
    configuration::store(layout, "proxy", &settings)
}

/// Writes the settings of the instance that is to be the writer after `old`. It belongs to the cluster once it is added.
pub fn configure_successor(layout: &Layout, cluster: &Cluster, old: &str) -> Result<InstanceEntry> {
    let mut entry = next_instance(cluster, "instance")?;
    if let Some(replaced) = cluster.instances.iter().find(|one| one.name == old) {
        (entry.identity, entry.tier) = (replaced.identity.successor(), replaced.tier);
        entry.identifier.clone_from(&replaced.identifier);
    }
    configure_like(layout, entry, old)
}

/// One more reader, with the writer's settings. The cluster has to be stored after that.
pub fn add_reader(layout: &Layout, cluster: &mut Cluster, tier: Option<u8>) -> Result<InstanceEntry> {
    validation::check_new_reader(cluster, tier)?;
    let writer = validation::writer(cluster)?.name.clone();
    if cluster.reader_port.is_none() {
        cluster.reader_port = Some(ports::beside_endpoint(cluster)?);
    }
    let entry = configure_like(
        layout,
        InstanceEntry {
            reader: true,
            tier,
            ..next_instance(cluster, "reader")?
        },
        &writer,
    )?;
    cluster.instances.push(entry.clone());
    // AWS's drivers connect to every instance that SQL lists.
    if cluster.instances.iter().any(|one| one.identifier.is_some()) {
        let identifier = cluster.identifier_of(&entry);
        endpoints::name_instance(cluster, &entry.name, Some(&identifier))?;
    }
    Ok(entry)
}

/// Gives an instance the settings of another one.
pub fn configure_like(layout: &Layout, entry: InstanceEntry, other: &str) -> Result<InstanceEntry> {
    let mut settings: InstanceConfig = configuration::read(layout, other)?;
    settings.name.clone_from(&entry.name);
    configuration::store(layout, &entry.name, &settings)?;
    Ok(entry)
}

/// Changes the settings of every instance that may start.
pub fn configure_instances(layout: &Layout, cluster: &Cluster, change: impl Fn(&mut InstanceConfig)) -> Result<()> {
    for instance in cluster.instances.iter().filter(|instance| !instance.retired) {
        let mut settings: InstanceConfig = configuration::read(layout, &instance.name)?;
        change(&mut settings);
        configuration::store(layout, &instance.name, &settings)?;
    }
    Ok(())
}

/// Name and port of one more instance. It keeps its name, whichever role it gets later.
fn next_instance(cluster: &Cluster, stem: &str) -> Result<InstanceEntry> {
    let number = |entry: &InstanceEntry| entry.name.strip_prefix(stem)?.strip_prefix('-')?.parse::<u32>().ok();
    let known = cluster.instances.iter().chain(&cluster.successors);
    let last = known.filter_map(number).max().unwrap_or(0);
    let hosts = cluster.layout.as_ref().map(Hosts::load).transpose()?.flatten();
    Ok(InstanceEntry {
        identity: Identity::new()?,
        name: format!("{stem}-{}", last + 1),
        identifier: None,
        port: ports::next(cluster)?,
        retired: false,
        reader: false,
        tier: None,
        is_draining: false,
        host: hosts.map(|hosts| hosts.own),
    })
}

/// Adds an instance, which is to be the writer. The cluster has to be stored after that.
fn add_instance(layout: &Layout, cluster: &mut Cluster, initdb_arguments: &[String], volume: NewVolume) -> Result<()> {
    let entry = next_instance(cluster, "instance")?;
    let settings = serde_json::json!({
        "name": entry.name,
        "listen_address": "127.0.0.1",
        "initdb_arguments": initdb_arguments,
        "group_bytes": volume.group_bytes,
        "stripe_bytes": volume.stripe_bytes,
    });
    let settings = InstanceConfig {
        segments: volume.segments,
        ..serde_json::from_value(settings)?
    };
    configuration::store(layout, &entry.name, &settings)?;
    cluster.instances.push(entry);
    Ok(())
}

#[cfg(test)]
mod tests;
