//! The account that a cluster runs as when root starts it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use control_api::hosts::ServiceAccount;
use control_api::{error, require};
use server_user::namespace::SETPRIV;

use super::installation;
use cluster_config::setup;
use cluster_records::layout::Layout;

/// For every engine: it is the one that the package depends on.
pub(super) const USER: &str = "postgres";

/// Root only prepares: the directory and the programs belong to `postgres`, who does the rest.
pub(super) fn prepare(layout: &Layout, empty_disks: &[PathBuf]) -> Result<ServiceAccount> {
    let (user, group) = account(USER)?;
    let directory = layout.directory();
    let own = |path: &Path| {
        std::os::unix::fs::chown(path, Some(user), Some(group)).with_context(|| format!("chown {}", path.display()))
    };
    let existed = directory.exists();
    if existed && !layout.cluster_file().exists() {
        setup::refuse_others(directory)?;
    }
    std::fs::create_dir_all(directory).with_context(|| format!("make {}", directory.display()))?;
    if layout.cluster_file().exists() {
        super::owner::hand_over(directory, user, group)?;
    }
    let is_foreign = existed && std::fs::metadata(directory)?.uid() != user;
    require!(!is_foreign || std::fs::read_dir(directory)?.next().is_none(), PermissionDenied,
        "{} belongs to another user and is not empty", directory.display(); "name an empty directory with --dir");
    own(directory)?;
    for disk in empty_disks {
        std::fs::create_dir_all(disk).with_context(|| format!("make {}", disk.display()))?;
        std::os::unix::fs::lchown(disk, Some(user), Some(group))
            .with_context(|| format!("chown {}", disk.display()))?;
    }
    let program = std::env::current_exe().context("the program's own path")?;
    let installed = installation::program(layout);
    if !installation::has_program(layout, &program, user) {
        install_as(user, group, &program, &installed)?;
    }
    let test = command_as(user, group)
        .args(["/usr/bin/test", "-x"])
        .arg(&installed)
        .status();
    require!(test.with_context(|| format!("start {SETPRIV}"))?.success(), PermissionDenied,
        "{} cannot be run as the user {USER}", installed.display(); "every folder above it must let {USER} pass");
    let mut arguments = setpriv_arguments(user, group);
    arguments.push(installed.display().to_string());
    let home = ("HOME".to_owned(), directory.display().to_string());
    Ok(ServiceAccount {
        launcher: SETPRIV.into(),
        arguments,
        environment: [home, super::isolation::prepare(layout, user, group)?].into(),
    })
}

/// The user that the daemons of this directory run as, or will run as if root starts it.
pub(crate) fn daemon_user(home: &Layout) -> Result<u32> {
    match home.directory().metadata().map(|folder| folder.uid()) {
        Ok(user @ 1..) => Ok(user),
        _ => Ok(account(USER)?.0),
    }
}

/// Runs its arguments as the account.
fn command_as(user: u32, group: u32) -> Command {
    let mut command = Command::new(SETPRIV);
    command.args(setpriv_arguments(user, group)).current_dir("/");
    command
}

/// They select the account's supplementary groups and none of root's. `Command::uid` would drop them all.
fn setpriv_arguments(user: u32, group: u32) -> Vec<String> {
    let (user, group) = (format!("--reuid={user}"), format!("--regid={group}"));
    vec![user, group, "--init-groups".to_owned(), "--".to_owned()]
}

/// Copies a file into the cluster's directory with the rights of the account that owns it: root opens the source and
/// nothing else, so that no link planted in that directory leads root anywhere.
fn install_as(user: u32, group: u32, from: &Path, to: &Path) -> Result<()> {
    const SCRIPT: &str = r#"mkdir -p "${1%/*}" && cat >"$1.next" && chmod 755 "$1.next" && mv -f "$1.next" "$1""#;
    let source = std::fs::File::open(from).with_context(|| format!("open {}", from.display()))?;
    let status = command_as(user, group)
        .args(["/bin/sh", "-c", SCRIPT, "install"])
        .arg(to)
        .stdin(source)
        .status()
        .with_context(|| format!("start {SETPRIV}"))?;
    if !status.success() {
        bail!(
            "{} cannot be copied to {} as the user {USER} ({status})",
            from.display(),
            to.display()
        );
    }
    Ok(())
}

/// User and group of an account.
fn account(name: &str) -> Result<(u32, u32)> {
    let text = std::fs::read_to_string("/etc/passwd").context("read /etc/passwd")?;
    let line = text
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>())
        .find(|fields| fields[0] == name);
    let fields = line.ok_or_else(|| error!(NotFound, "there is no user {name}"; "create it with `useradd --system {name}`, or run borealis as an ordinary user"))?;
    let number = |at: usize| fields.get(at).and_then(|field| field.parse().ok());
    number(2)
        .zip(number(3))
        .with_context(|| format!("/etc/passwd has no valid ids for {name}"))
}
