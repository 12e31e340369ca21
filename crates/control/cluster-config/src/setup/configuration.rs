//! The configuration of each daemon when it starts: its settings, from `DIR/config/NAME.json`, and what follows from the cluster's
//! directory.
//!
//! Invariant: the files name no port, and no path but such as are seen from the directory, unless a person named another one. So
//! the directory may be copied, moved and renamed.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use cluster_records::addresses::AddressBook;
use cluster_records::engine_name::Major;
use cluster_records::layout::{Cluster, InstanceEntry, Layout, StorageEntry, write_atomically};
use cluster_records::links::{Role, direct_socket};
use compute::capacity::RangeMax;
use compute::config::{Readers, StorageAddress};
use compute::local_encryption::LocalEncryption;
use compute::topology::Identifiers;
use control_api::engine::Dialect;

use super::data_keys::DataKeysOf;
use crate::shared_volumes::SharedVolumes;
use crate::{admission, installed};
pub use compute_postgresql::config::InstanceConfig;
use compute_postgresql::config::{CACHE_DISK, CACHE_MEMORY};
use metadata_store::ControlConfig;
use proxy::{ConnectionIds, Protocol, ProxyConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use storage_node::StorageConfig;

/// Storage nodes of a new volume in each zone.
const NODES_PER_ZONE: usize = 2;
/// What earlier builds wrote into the files, though it follows from the directory.
const FOLLOWING: [&str; 7] = [
    "cluster",
    "cluster_secret_file",
    "control_socket",
    "listen",
    "password_file",
    "port",
    "storage",
];

/// A daemon's settings; `None`: it has no file.
pub fn read_optional<T: DeserializeOwned>(layout: &Layout, name: &str) -> Result<Option<T>> {
    let path = layout.config_file(name);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
    };
    let settings = serde_json::from_str(&text).with_context(|| format!("{} cannot be understood", path.display()))?;
    Ok(Some(settings))
}

/// The settings of a daemon that cannot do without.
pub fn read<T: DeserializeOwned>(layout: &Layout, name: &str) -> Result<T> {
    read_optional(layout, name)?.with_context(|| format!("{} is missing", layout.config_file(name).display()))
}

/// Keeps a daemon's settings.
pub fn store<T: Serialize>(layout: &Layout, name: &str, settings: &T) -> Result<()> {
    write_atomically(&layout.config_file(name), &serde_json::to_vec_pretty(settings)?)
}

/// An optional settings file that belongs to one host.
pub trait HostSettings: Default + Serialize + DeserializeOwned {
    /// The file is `DIR/config/NAME.json`.
    const NAME: &str;

    /// A directory without the file has the defaults.
    fn load(layout: &Layout) -> Result<Self> {
        Ok(read_optional(&layout.home(), Self::NAME)?.unwrap_or_default())
    }

    /// Changes the stored settings.
    fn update(home: &Layout, change: impl FnOnce(&mut Self)) -> Result<()> {
        let mut settings = Self::load(home)?;
        change(&mut settings);
        store(home, Self::NAME, &settings)
    }
}

/// A storage node's configuration.
pub fn of_storage(layout: &Layout, cluster: &Cluster, name: &str) -> Result<StorageConfig> {
    let entry = cluster.storage.iter().find(|entry| entry.name == name);
    let entry = entry.with_context(|| format!("the cluster has no {name}"))?;
    let settings: StorageConfig = read(layout, name)?;
    Ok(StorageConfig {
        directory: layout.directory().join(&settings.directory),
        listen: entry.address(),
        cluster: cluster.cluster.clone(),
        cluster_secret_file: layout.cluster_secret_file(),
        addresses: layout.addresses(Role::Storage),
        remote: Some((layout.host_link(Role::Storage), direct_socket(layout, name))),
        sharing: Some(Arc::new(SharedVolumes::new(layout.home()))),
        ..settings
    })
}

/// An instance's configuration.
pub fn of_instance(layout: &Layout, cluster: &Cluster, name: &str) -> Result<InstanceConfig> {
    let entry = cluster.instances.iter().find(|entry| entry.name == name);
    let entry = entry.with_context(|| format!("the cluster has no {name}"))?;
    let (settings, network): (InstanceConfig, _) = (read(layout, name)?, layout.network()?);
    Ok(InstanceConfig {
        directory: layout.directory().to_owned(),
        port: entry.port,
        cluster: cluster.cluster.clone(),
        cluster_secret_file: layout.cluster_secret_file(),
        password_file: layout.secret_file("password"),
        control_socket: layout.control_socket(),
        cluster_key: layout.key(),
        is_remote: network.is_remote(),
        offers_tls: network.is_remote() || super::certificates::is_usable(layout.directory()),
        has_host_names: network.domain().is_some(),
        identifiers: identifiers(layout.clone()),
        is_keeper: cluster.is_stopped,
        is_being_created: cluster.is_created_empty() && cluster.stage() == cluster_records::layout::Stage::Newborn,
        major: cluster.series().postgresql_major(),
        other_programs: Some(Arc::new(crate::installed::ProgramFinder(layout.clone()))),
        postgresql_bin: postgresql_bin(layout, cluster.series().postgresql_major(), settings.postgresql_bin),
        storage: first_nodes(&Cluster::load(&layout.home())?.storage),
        addresses: layout.addresses(Role::Instance),
        readers: layout.readers(),
        local_readers: local_readers(layout.clone()),
        range_max: range_max(layout.clone()),
        local_encryption: local_encryption(layout)?,
        hosts: compute::config::HostsFile(layout.hosts_file()),
        cache_memory: std::env::var_os(CACHE_MEMORY).map(PathBuf::from),
        cache_disk: std::env::var_os(CACHE_DISK).map(PathBuf::from),
        ..settings
    })
}

/// Whether a cluster's servers encrypt their local files from now on.
pub fn local_encryption(layout: &Layout) -> Result<LocalEncryption> {
    Ok(LocalEncryption::of(DataKeysOf(layout.clone()))?)
}

/// A fixed class takes precedence wherever the range is used, so the class need not be read here.
fn range_max(layout: Layout) -> RangeMax {
    RangeMax::known_to(move || {
        let cluster =
            Cluster::load(&layout).inspect_err(|error| tracing::warn!(%error, "capacity.read: the range is unknown"));
        Some(cluster.ok()?.scaling.capacity?.max_acu.bytes())
    })
}

fn identifiers(layout: Layout) -> Identifiers {
    Identifiers::known_to(move || {
        let cluster = Cluster::load(&layout).inspect_err(|error| tracing::warn!(%error, "identifiers.read"));
        let instances = cluster.into_iter().flat_map(|cluster| cluster.instances);
        instances.filter_map(|one| Some((one.name, one.identifier?))).collect()
    })
}

fn local_readers(layout: Layout) -> Readers {
    let names = move || -> Result<Vec<String>> {
        let (cluster, hosts) = (Cluster::load(&layout)?, cluster_records::hosts::Hosts::load(&layout)?);
        let local = cluster
            .readers()
            .filter(|reader| cluster_records::hosts::is_local(hosts.as_ref(), &reader.host));
        Ok(local.map(|reader| reader.name.clone()).collect())
    };
    Readers::known_to(move || names().map_err(|error| std::io::Error::other(format!("{error:#}"))))
}

/// The folder that the user named, unless this machine does not have that version there.
fn postgresql_bin(layout: &Layout, major: Major, named: PathBuf) -> PathBuf {
    let usual = installed::postgresql_bin(layout, major);
    if named.as_os_str().is_empty() {
        return usual;
    }
    if pg_programs::major_in(&named) == Some(major) {
        return named;
    }
    tracing::warn!(named = %named.display(), instead = %usual.display(), "postgresql.find: it is not there");
    usual
}

/// The nodes that a new volume is placed on: later ones are spares.
fn first_nodes(nodes: &[StorageEntry]) -> Vec<StorageAddress> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut first = Vec::new();
    for node in nodes {
        let count = counts.entry(&node.zone).or_default();
        *count += 1;
        if *count <= NODES_PER_ZONE {
            first.push(StorageAddress {
                name: node.name.clone(),
                zone: node.zone.clone(),
                address: node.address(),
            });
        }
    }
    first
}

/// The cluster endpoint's configuration.
pub fn of_proxy(layout: &Layout, cluster: &Cluster) -> Result<ProxyConfig> {
    let settings: ProxyConfig = read(layout, "proxy")?;
    let within = |path: Option<PathBuf>| path.map(|path| layout.directory().join(path));
    let network = layout.network()?;
    let access = admission::access(&network);
    access
        .admission
        .send_replace(admission::of(&AddressBook::load(layout, network)?, cluster));
    let host_number =
        cluster_records::hosts::Hosts::load(layout)?.and_then(|hosts| hosts.own.strip_prefix("host-")?.parse().ok());
    let connection_ids = ConnectionIds::new(layout.directory().join("run/connection-ids"), host_number.unwrap_or(1));
    Ok(ProxyConfig {
        connection_ids: connection_ids.into(),
        listen: format!("127.0.0.1:{}", cluster.port),
        access: access.into(),
        control_socket: layout.control_socket(),
        cluster_key: layout.key(),
        instances: layout.directory().join("instances"),
        protocol: match cluster.engine.dialect() {
            Dialect::Postgresql => Protocol::Postgresql,
            Dialect::Mysql => Protocol::Mysql,
        },
        leading_writer: cluster.has_several_writers().then(Default::default),
        writer_file: within(settings.writer_file),
        handover_socket: within(settings.handover_socket),
        ..settings
    })
}

/// The control process's configuration. Clusters of earlier builds have no settings of it.
pub fn of_control(layout: &Layout, cluster: &Cluster) -> Result<ControlConfig> {
    let settings: ControlConfig = read_optional(layout, "control")?.unwrap_or_default();
    let address = |entry: &InstanceEntry| {
        let settings: InstanceConfig = read(layout, &entry.name)?;
        Ok((
            entry.name.clone(),
            format!("{}:{}", settings.listen_address, entry.port),
        ))
    };
    // On several hosts the writer records its own address, and its settings may not have arrived here.
    let writer = cluster.writer().filter(|_| !layout.hosts_file().exists());
    Ok(ControlConfig {
        instances: writer.map(address).into_iter().collect::<Result<_>>()?,
        ..settings
    })
}

/// The directory that an earlier build wrote into the settings of its daemons; `None`: they are not of one.
pub(super) fn earlier_directory(layout: &Layout) -> Result<Option<PathBuf>> {
    let settings: Option<Map<String, Value>> = read_optional(layout, "proxy")?;
    Ok(settings.as_ref().and_then(written_in))
}

/// The cluster's directory, as a settings file of an earlier build names it with the files in it.
fn written_in(settings: &Map<String, Value>) -> Option<PathBuf> {
    let file = settings.get("control_socket").or(settings.get("cluster_secret_file"))?;
    let directory = Path::new(file.as_str()?).parent()?.parent()?;
    Some(directory.to_owned())
}

/// Takes out of the daemons' settings what earlier builds wrote there: ports, and the directory's path of that time. What people
/// changed stays. It may break off anywhere and be done again.
pub(super) fn forget_directory(layout: &Layout) -> Result<()> {
    let folder = layout.directory().join("config");
    for entry in fs::read_dir(&folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        let name = path.file_stem().and_then(|name| name.to_str());
        let Some(name) = name.filter(|_| path.extension().is_some_and(|extension| extension == "json")) else {
            continue;
        };
        let mut settings: Map<String, Value> = read(layout, name)?;
        let Some(directory) = written_in(&settings) else {
            continue;
        };
        settings.retain(|key, _| !FOLLOWING.contains(&key.as_str()));
        for value in settings.values_mut() {
            let within = value
                .as_str()
                .and_then(|text| Path::new(text).strip_prefix(&directory).ok());
            if let Some(within) = within.and_then(Path::to_str) {
                *value = Value::from(within);
            }
        }
        if name.starts_with("instance") {
            settings.remove("directory");
            let usual = pg_programs::debian_folder(Major::V15);
            settings.retain(|key, value| key != "postgresql_bin" || value.as_str() != usual.to_str());
        }
        store(layout, name, &settings)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_volume_is_placed_on_the_first_two_nodes_of_each_zone() {
        let node = |(number, zone): (u16, &str)| StorageEntry {
            name: format!("storage-{number}"),
            zone: zone.to_owned(),
            port: 15_000 + number,
            host: None,
            disk: None,
        };
        let nodes: Vec<StorageEntry> = (1..).zip(["a", "a", "a", "b", "b", "c", "c", "c"]).map(node).collect();
        let first: Vec<String> = first_nodes(&nodes).into_iter().map(|node| node.name).collect();
        let expected = [1, 2, 4, 5, 6, 7].map(|number| format!("storage-{number}"));
        assert_eq!(first, expected);
    }

    #[test]
    fn what_an_earlier_build_wrote_of_its_directory_goes_and_what_people_changed_stays() {
        let directory = std::env::temp_dir().join(format!("borealis-configuration-{}", std::process::id()));
        let layout = Layout::new(directory.clone());
        fs::create_dir_all(directory.join("config")).expect("a temporary folder");
        let files = [
            (
                "storage-1",
                serde_json::json!({
                    "name": "storage-1", "zone": "a", "directory": "/old/storage/storage-1", "listen": "127.0.0.1:1",
                    "cluster": "00", "cluster_secret_file": "/old/secrets/cluster", "memory_bytes": 99,
                }),
                serde_json::json!({ "name": "storage-1", "zone": "a", "directory": "storage/storage-1", "memory_bytes": 99 }),
            ),
            (
                "storage-2",
                serde_json::json!({
                    "name": "storage-2", "zone": "a", "directory": "/disk2/storage-2",
                    "cluster_secret_file": "/old/secrets/cluster",
                }),
                serde_json::json!({ "name": "storage-2", "zone": "a", "directory": "/disk2/storage-2" }),
            ),
            (
                "instance-1",
                serde_json::json!({
                    "name": "instance-1", "directory": "/old", "port": 1, "storage": [], "control_socket": "/old/run/control.sock",
                    "postgresql_bin": pg_programs::debian_folder(Major::V15), "listen_address": "127.0.0.1", "limits": { "hedge_ms": 9 },
                }),
                serde_json::json!({ "name": "instance-1", "listen_address": "127.0.0.1", "limits": { "hedge_ms": 9 } }),
            ),
            (
                "proxy",
                serde_json::json!({
                    "listen": "127.0.0.1:1", "control_socket": "/old/run/control.sock", "writer_file": "/old/run/writer",
                    "handover_socket": null, "connections_max": 7,
                }),
                serde_json::json!({ "writer_file": "run/writer", "handover_socket": null, "connections_max": 7 }),
            ),
        ];
        for (name, before, _) in &files {
            store(&layout, name, before).expect("stored");
        }
        assert_eq!(
            earlier_directory(&layout).expect("readable"),
            Some(PathBuf::from("/old"))
        );
        for _ in 0..2 {
            forget_directory(&layout).expect("changed");
            for (name, _, after) in &files {
                let now: Value = read(&layout, name).expect("readable");
                assert_eq!(now, *after, "{name}");
            }
        }
        assert_eq!(earlier_directory(&layout).expect("readable"), None);
        fs::remove_dir_all(directory).expect("ours");
    }
}
