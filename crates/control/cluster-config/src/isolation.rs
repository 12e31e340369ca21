//! Runs each cluster's database servers as a user of their own.
//!
//! Root creates a user namespace, the agent enters it, and the other daemons inherit it. A server owns the folders of its cluster's
//! instances while the host runs. Everything else in the directory is private to the daemons, unless `permissions` opens it.
//!
//! Invariant: all daemons of a host are in the same namespace, or none is.

mod permissions;
mod server_requests;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::layout::{CLUSTERS_MAX, Cluster, Layout};
use control_api::require;
use daemon_clients::daemon::{Kind, living};
use rustix::fs::Mode;
use server_user::namespace::{self, CapabilitySet};
use server_user::{CLUSTERS_PER_DIRECTORY, Isolation, ServerUser, acl, ownership};

use crate::agent_settings::AgentConfig;

/// Root sets this variable to the path of an inherited descriptor of the namespace.
pub const NAMESPACE_VARIABLE: &str = "BOREALIS_USER_NAMESPACE";
/// Root sets this variable to the reason why it could not create a namespace.
pub const OBSTACLE_VARIABLE: &str = "BOREALIS_ISOLATION_OBSTACLE";

const _: () = assert!(CLUSTERS_MAX < CLUSTERS_PER_DIRECTORY as usize);

/// The user of a cluster's servers, if they are isolated. Only a daemon knows the answer.
pub fn user_of(layout: &Layout, cluster_id: &str) -> Result<Option<ServerUser>> {
    let folder = layout.directory().file_name().filter(|_| !layout.is_home());
    let number = folder.map_or(Ok(0), |name| name.to_string_lossy().parse())?;
    Ok(namespace::is_entered().then(|| ServerUser::of_cluster(cluster_id, number)))
}

/// Whether the servers were isolated when the host last ran. Settings that they have written must then run no code in a command.
pub fn was_in_effect(layout: &Layout) -> Result<bool> {
    acl::admits_servers(layout.home().directory()).context("read the directory's ACL")
}

/// Why the next agent could not isolate servers that were isolated so far, and are still meant to be.
pub fn obstacle_to_continuing(home: &Layout) -> Result<Option<String>> {
    let would_end = is_enabled(home)
        && was_in_effect(home)?
        && !namespace::contains(std::process::id())
        && namespace_to_enter(home)?.is_none();
    Ok(would_end.then(|| obstacle(home)))
}

/// Called by the agent while it has one thread, before it starts a daemon.
pub fn prepare_agent(home: &Layout) -> Result<()> {
    if let Some(path) = namespace_to_enter(home)? {
        let entered = File::open(path).and_then(|file| namespace::enter(&file));
        entered.context("enter the user namespace of the daemons")?;
    }
    if namespace::is_entered() {
        namespace::respect_write_permissions()?;
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        return permissions::close_to_others(home);
    }
    for (layout, _) in home.clusters()? {
        for folder in permissions::entries(&layout.instances_folder())? {
            require!(ServerUser::from_id(folder.symlink_metadata()?.uid()).is_none(), PermissionDenied,
                "{} still belongs to an isolated database server", folder.display();
                "run `borealis up` as root; after `borealis down`, this user can start the directory again");
        }
    }
    if was_in_effect(home)? {
        fs::set_permissions(home.directory(), PermissionsExt::from_mode(0o700))?;
    }
    Ok(())
}

fn namespace_to_enter(home: &Layout) -> Result<Option<PathBuf>> {
    // During an upgrade, the previous agent has started this one.
    if namespace::contains(std::process::id()) {
        return Ok(None);
    }
    for (layout, _) in home.clusters()? {
        for (_, daemon) in living(&layout)? {
            if namespace::contains(daemon.pid()) {
                return Ok(Some(format!("/proc/{}/ns/user", daemon.pid()).into()));
            } else if daemon.is_alive() {
                return Ok(None);
            }
        }
    }
    let offered = std::env::var_os(NAMESPACE_VARIABLE).map(PathBuf::from);
    Ok(offered.filter(|_| is_enabled(home)))
}

/// A mistake in the settings file does not turn isolation off.
fn is_enabled(home: &Layout) -> bool {
    AgentConfig::load(home).map_or(true, |settings| settings.isolation)
}

/// Called by every other daemon while it has one thread.
pub fn prepare_daemon(layout: &Layout, cluster: &Cluster, kind: Kind, name: &str) -> Result<()> {
    let Some(user) = user_of(layout, &cluster.identity.id)? else {
        server_user::set_isolation(Isolation::Off(obstacle(&layout.home())));
        return Ok(());
    };
    match kind {
        Kind::Instance => {}
        Kind::Proxy | Kind::Api => namespace::keep_only(namespace::SUPERVISION)?,
        // Settings may refer to certificates in the data directory.
        Kind::Backup => namespace::keep_only(CapabilitySet::DAC_READ_SEARCH)?,
        Kind::Storage | Kind::Control | Kind::Etcd | Kind::Gateway => namespace::keep_only(CapabilitySet::empty())?,
    }
    let socket = layout.status_socket(name).with_extension("server");
    if matches!(kind, Kind::Instance | Kind::Proxy) {
        let (layout, engine) = (layout.clone(), cluster.engine);
        let share = move || {
            permissions::share_settings(&layout, engine, user).map_err(|error| io::Error::other(format!("{error:#}")))
        };
        server_user::set_isolation(Isolation::On {
            user,
            socket: socket.clone(),
            share_settings: Box::new(share),
        });
    }
    if kind == Kind::Instance {
        permissions::prepare_instance(layout, cluster.engine, name, user)?;
        server_requests::serve(layout, cluster.engine, &socket)?;
    }
    Ok(())
}

fn obstacle(home: &Layout) -> String {
    match is_enabled(home) {
        true => std::env::var(OBSTACLE_VARIABLE)
            .unwrap_or_else(|_| "isolation begins when root starts the stopped host".to_owned()),
        false => "the setting `isolation` is off".to_owned(),
    }
}

/// Returns the servers' files to the directory's owner, who can then copy, delete or start it. No server may be running.
pub fn reclaim_files(home: &Layout) -> Result<()> {
    let owner = home.directory().metadata()?;
    for directory in home.cluster_folders()?.into_iter().chain([home.directory().to_owned()]) {
        for folder in permissions::entries(&Layout::new(directory).instances_folder())? {
            ownership::take_from_servers(&folder.join("."), (owner.uid(), owner.gid()))
                .with_context(|| format!("change the owner of {}", folder.display()))?;
        }
    }
    Ok(())
}
