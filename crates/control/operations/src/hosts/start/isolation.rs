//! A start's part of isolating the database servers. Root creates the user namespace that the agent enters.

use std::os::fd::IntoRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster_config::isolation::{self, NAMESPACE_VARIABLE, OBSTACLE_VARIABLE};
use cluster_records::layout::Layout;
use cluster_records::network::Network;
use control_api::fail;
use control_api::hosts::{Setting, StartHost};
use rustix::io::{FdFlags, fcntl_setfd};
use server_user::{GROUP_ID, ServerUser, acl, namespace};

use crate::hosts::processes;

/// Returns the environment variable that gives the agent the namespace, or the reason why there is none.
pub(super) fn prepare(home: &Layout, user: u32, group: u32) -> Result<(String, String)> {
    // After a crash the servers still own their files, and this start may not isolate them.
    if home.cluster_file().exists() && processes::running_on_host(home)?.is_empty() {
        isolation::reclaim_files(home)?;
    }
    Ok(match create_namespace(home.directory(), user, group) {
        Ok(path) => (NAMESPACE_VARIABLE.to_owned(), path),
        Err(obstacle) => (OBSTACLE_VARIABLE.to_owned(), format!("{obstacle:#}")),
    })
}

/// Refuses to start without isolation where the operator relies on it: if it was in effect, or if root creates a host for remote clients.
pub(super) fn require(home: &Layout, request: &StartHost, network: &Network) -> Result<()> {
    let is_turned_off = |setting: &Setting| matches!(setting, Setting::Isolation(false));
    let obstacle = match home.cluster_file().exists() {
        _ if request.settings.iter().any(is_turned_off) => None,
        true => isolation::obstacle_to_continuing(home)?,
        false => std::env::var(OBSTACLE_VARIABLE).ok().filter(|_| network.is_remote()),
    };
    if let Some(obstacle) = obstacle {
        fail!(InvalidState, "the database servers would not be isolated: {obstacle}";
            "remove that cause and run the command as root, or add `--isolation off`");
    }
    Ok(())
}

fn create_namespace(directory: &Path, user: u32, group: u32) -> Result<String> {
    acl::check_directory(directory).with_context(|| format!("{} cannot be protected", directory.display()))?;
    let namespace = namespace::create(user, group).context("no user namespace can be created")?;
    let mut test = Command::new("/usr/bin/test");
    test.arg("-e").arg(directory).env_clear().current_dir("/");
    ensure!(
        test.uid(ServerUser::of_cluster("", 0).id())
            .gid(GROUP_ID)
            .status()?
            .success(),
        "a folder above {} does not let the group {GROUP_ID} pass",
        directory.display()
    );
    // The descriptor stays open for the program that replaces this one, and for each agent that it starts.
    fcntl_setfd(&namespace, FdFlags::empty())?;
    Ok(format!("/proc/self/fd/{}", namespace.into_raw_fd()))
}
