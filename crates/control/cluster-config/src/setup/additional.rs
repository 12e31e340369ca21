//! Creates the folder of a cluster beside the others of a directory, and empties that of `main`.

use anyhow::{Context, Result};
use cluster_records::files::{make_folder, remove_file, remove_folder, write_unsynced};
use cluster_records::hosts::Hosts;
use cluster_records::identity::Identity;
use cluster_records::layout::{Additional, Cluster, FIRST_NAME, Layout, Stage};
use compute_postgresql::config::{CERTIFICATES_FOLDER, InstanceConfig};
use compute_postgresql::managed_settings::lines;
use control_api::{fail, require};
use daemon_clients::agent_protocol::{NewCluster, Template};
use proxy::ProxyConfig;
use serde_json::to_vec_pretty;

use super::{
    NewVolume, add_instance, certificates, choose_metrics_address, configuration, configure_proxy, next_instance,
    ports, random_password, remove_daemon, without_daemons, write_secret,
};
use crate::engines;

/// As long as a label in a host's name.
const NAME_BYTES_MAX: usize = 63;
/// What an additional cluster's folder has; empty ones may be left out of a copy.
const FOLDERS: [&str; 5] = ["config", "run", "log", "instances", "secrets"];
/// The files in the top directory that belong to its cluster and not to the host, apart from those of its engine and its instances.
const FILES_OF_MAIN: [&str; 10] = [
    "config/proxy.json",
    "config/settings-that-worked.json",
    "run/writer",
    "secrets/administrator",
    "secrets/backup.json",
    "secrets/backup-tokens.json",
    "secrets/integrations.json",
    "secrets/password",
    "secrets/password-rotation.json",
    "secrets/password.pending",
];

/// Refuses a name that no cluster or snapshot can have; `kind` says which it is for.
pub fn check_spelling(kind: &str, name: &str) -> Result<()> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    require!(name.chars().all(is_plain) && name.starts_with(char::is_alphanumeric) && name.len() <= NAME_BYTES_MAX,
        InvalidArgument, "{name:?} is no name for a {kind}";
        "use up to {NAME_BYTES_MAX} bytes of letters, digits, `-`, `_` and `.`, with a letter or a digit first");
    Ok(())
}

/// Refuses a cluster that could not be created under this name, or with this port.
pub fn check(home: &Layout, name: &str, port: Option<u16>) -> Result<()> {
    check_spelling("cluster", name)?;
    let clusters = home.clusters()?;
    match clusters
        .iter()
        .find(|(layout, cluster)| layout.name() == name && cluster.exists())
    {
        Some((_, cluster)) if cluster.stage() == Stage::Unfinished => {
            fail!(AlreadyExists, "a cluster {name} is being created";
                "`borealis jobs` shows the progress; `borealis cluster remove {name}` removes the cluster")
        }
        Some(_) => fail!(AlreadyExists, "there is a cluster {name} already"; "`borealis cluster list` shows them"),
        None => {}
    }
    let first = &clusters[0].1;
    first.require_replaceable(name)?;
    if name != FIRST_NAME {
        home.next_additional(&Additional::unfinished(name, String::new(), ""))?;
    } else if port == Some(first.port) {
        return Ok(());
    }
    port.map_or(Ok(()), |port| ports::require_free(first, port).map(drop))
}

/// Creates the folder of an unfinished cluster, and returns the warnings about its settings. After an error nothing of it is left.
pub fn create(home: &Layout, name: &str, new: &NewCluster) -> Result<(Layout, Vec<String>)> {
    check(home, name, new.port)?;
    let additional = Additional {
        is_created_empty: matches!(new.template, Template::Empty),
        ..Additional::unfinished(name, new.id.clone(), &new.origin)
    };
    let first = Cluster::load(&home.home())?;
    let (layout, blank) = if name == FIRST_NAME {
        (home.home(), first)
    } else {
        let layout = home.next_additional(&additional)?;
        let mut blank = without_daemons(first.cluster, 0, first.ports);
        blank.layout = Some(layout.clone());
        blank.port = ports::behind(&blank, first.port)?;
        (layout, blank)
    };
    let mut cluster = Cluster {
        identity: Identity::of(new.id.clone()),
        engine: new.engine,
        major: new.major,
        port: new.port.unwrap_or(blank.port),
        is_vacant: false,
        further: Some(additional),
        ..blank
    };
    match fill(&layout, &mut cluster, new) {
        Ok(warnings) => {
            name_in_certificate(&layout);
            Ok((layout, warnings))
        }
        Err(error) if layout.is_home() => vacate(&layout, &cluster).and(Err(error)),
        Err(error) => remove_folder(layout.directory()).and(Err(error)),
    }
}

/// Creates the folder of a cluster that another host has created. Its settings follow from the metadata store.
pub fn receive(home: &Layout, additional: &Additional, render: impl FnOnce(Cluster) -> Cluster) -> Result<Layout> {
    let (first, layout) = (Cluster::load(home)?, home.next_additional(additional)?);
    let cluster = render(without_daemons(first.cluster, 0, first.ports));
    match prepare(&layout).and_then(|()| cluster.store(&layout)) {
        Ok(()) => {
            name_in_certificate(&layout);
            Ok(layout)
        }
        Err(error) => remove_folder(layout.directory()).and(Err(error)),
    }
}

/// Lets a new cluster's servers start with a certificate that has its addresses. After a failure, the agent tries again.
fn name_in_certificate(layout: &Layout) {
    let home = layout.home();
    let update = || certificates::update(&home, &home.network()?, Hosts::load(&home)?.as_ref());
    if let Err(error) = update() {
        tracing::warn!(cluster = layout.name(), "certificate.cover: {error:#}");
    }
}

fn fill(layout: &Layout, cluster: &mut Cluster, new: &NewCluster) -> Result<Vec<String>> {
    if !layout.is_home() {
        prepare(layout)?;
    }
    write_secret(&layout.secret_file("password"), &random_password()?)?;
    let engine = engines::of(new.engine);
    let (like, mut warnings) = match &new.template {
        Template::Empty | Template::Import => {
            let mut files = engine.first_files().iter().peekable();
            while let Some((name, text)) = files.next() {
                let added = files.peek().map_or_else(|| lines(&new.settings), |_| String::new());
                write_unsynced(
                    &layout.directory().join(name),
                    [text, added.as_str()].concat().as_bytes(),
                )?;
            }
            (layout.home(), Vec::new())
        }
        Template::Cluster(name) => {
            let like = layout.named(name)?;
            cluster.scaling.capacity = Cluster::load(&like)?.scaling.capacity;
            (
                like.clone(),
                engine.inherit_settings(&like, layout, new.with_jobs, None)?,
            )
        }
        Template::Secondary(_) => (layout.home(), Vec::new()),
        Template::Backup { like, files } => {
            let like = layout.named(like)?;
            (
                like.clone(),
                engine.inherit_settings(&like, layout, new.with_jobs, Some(files))?,
            )
        }
    };
    configure_daemons(layout, cluster, &like, &new.initdb_arguments)?;
    super::writers::set_count(layout, cluster, new.writers_count.unwrap_or(1))?;
    if let Template::Secondary(settings) = &new.template {
        warnings = super::region::inherit(layout, cluster, settings)?;
    }
    engine.prepare_remote_access(layout, &cluster.allow.applied_to(&layout.network()?))?;
    for name in [cluster.instances[0].name.as_str(), "proxy"].map(str::to_owned) {
        // Here it costs no sync of its own. The agent tries again, and warns.
        if let Err(error) = choose_metrics_address(cluster, &name) {
            tracing::debug!(name, %error, "metrics.address");
        }
    }
    sync(layout).with_context(|| format!("sync {}", layout.directory().display()))?;
    // Last: a folder without it holds no cluster.
    cluster.store(layout).map(|()| warnings)
}

/// `main` shares its folder with the running storage nodes and the other clusters, whose files may vanish or be unreadable.
fn sync(layout: &Layout) -> std::io::Result<()> {
    match layout.is_home() {
        true => Ok(rustix::fs::syncfs(std::fs::File::open(layout.directory())?)?),
        false => io::sync_tree(layout.home().directory(), layout.directory()),
    }
}

/// Adds the first instance and the proxy, with the settings of those of `like`, or with the defaults if that has none.
fn configure_daemons(layout: &Layout, cluster: &mut Cluster, like: &Layout, initdb_arguments: &[String]) -> Result<()> {
    let model = Cluster::load(like)?;
    let Some(writer) = model.writer() else {
        add_instance(layout, cluster, initdb_arguments, NewVolume::default())?;
        return configure_proxy(layout);
    };
    let entry = next_instance(cluster, "instance")?;
    let mut settings: InstanceConfig = configuration::read(like, &writer.name)?;
    // The disk was measured out for one cluster.
    (settings.name, settings.cache_disk_bytes) = (entry.name.clone(), 0);
    settings.managed = Default::default();
    if cluster.series() != model.series() {
        settings.postgresql_bin.clear();
    }
    if cluster.is_created_empty() {
        settings.initdb_arguments = initdb_arguments.to_vec();
    }
    if cluster.is_created_empty() && cluster.engine != model.engine {
        // They may not be whole pages of this engine.
        (settings.group_bytes, settings.stripe_bytes) = (None, None);
    }
    write_unsynced(&layout.config_file(&entry.name), &to_vec_pretty(&settings)?)?;
    cluster.instances.push(entry);
    // Two proxies cannot listen on one port.
    let proxy = ProxyConfig {
        health_port: None,
        is_writer_blocked: Default::default(),
        ..configuration::read(like, "proxy")?
    };
    write_unsynced(&layout.config_file("proxy"), &to_vec_pretty(&proxy)?)
}

/// Deletes what the top directory has of its cluster, and returns what is left: the description of the host. It can be repeated.
pub fn vacate(home: &Layout, cluster: &Cluster) -> Result<Cluster> {
    let mut host = cluster.clone();
    for instance in &cluster.instances {
        remove_daemon(home, "instances", &instance.name)?;
        host.forget_instance(&instance.name);
    }
    for name in engines::own_files(cluster.engine).chain(FILES_OF_MAIN) {
        remove_file(&home.directory().join(name))?;
    }
    for name in ["proxy", "backup"] {
        host.metrics.remove(name);
        host.stopped.retain(|stopped| stopped != name);
    }
    host.set_stage(Stage::Removed);
    let host = Cluster {
        is_vacant: true,
        is_stopped: false,
        reader_port: None,
        allow: Default::default(),
        exposure: Default::default(),
        scaling: Default::default(),
        writers: Default::default(),
        endpoints: Vec::new(),
        ..host
    };
    host.store(home).map(|()| host)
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
