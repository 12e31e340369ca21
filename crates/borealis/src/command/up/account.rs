//! The account that a cluster runs as when root starts it.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, bail};

use super::installation;
use crate::layout::Layout;
use crate::setup;

/// For every engine: it is the one that the package depends on.
const USER: &str = "postgres";

/// Root only prepares: the directory and the programs belong to `postgres`, who does the rest.
pub(super) fn as_postgres(layout: &Layout, variable: Option<(&str, String)>) -> Result<ExitCode> {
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
    if existed && std::fs::metadata(directory)?.uid() != user && std::fs::read_dir(directory)?.next().is_some() {
        bail!(
            "{} belongs to somebody else and is not empty\nhint:  name an empty directory with --dir",
            directory.display()
        );
    }
    own(directory)?;
    let program = std::env::current_exe().context("the program's own path")?;
    let installed = installation::program(layout);
    if !installation::has_program(layout, &program, user) {
        install_as(user, group, &program, &installed)?;
    }
    // In its place, not below it: signals reach it, also where this is the first process of a container. Supplementary
    // groups are left, too.
    let failed = Command::new(&installed)
        .args(arguments_without_directory())
        .arg("--dir")
        .arg(directory)
        .current_dir("/")
        .env("HOME", directory)
        .envs(variable)
        .uid(user)
        .gid(group)
        .exec();
    bail!(
        "{} cannot be run as the user {USER}: {failed}\nhint:  every folder above it must let {USER} pass",
        installed.display()
    )
}

/// This command's arguments, but for the directory, which is named in its absolute form.
fn arguments_without_directory() -> Vec<OsString> {
    let mut kept = Vec::new();
    let mut arguments = std::env::args_os().skip(1);
    while let Some(argument) = arguments.next() {
        if argument == "--dir" {
            arguments.next();
        } else if !argument.as_encoded_bytes().starts_with(b"--dir=") {
            kept.push(argument);
        }
    }
    kept
}

/// Copies a file into the cluster's directory with the rights of the account that owns it: root opens the source and
/// nothing else, so that no link planted in that directory leads root anywhere.
fn install_as(user: u32, group: u32, from: &Path, to: &Path) -> Result<()> {
    const SCRIPT: &str = r#"mkdir -p "${1%/*}" && cat >"$1.next" && chmod 755 "$1.next" && mv -f "$1.next" "$1""#;
    let source = std::fs::File::open(from).with_context(|| format!("open {}", from.display()))?;
    let status = Command::new("/bin/sh")
        .args(["-c", SCRIPT, "install"])
        .arg(to)
        .current_dir("/")
        .stdin(source)
        .uid(user)
        .gid(group)
        .status()
        .context("start /bin/sh")?;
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
    let fields = line.with_context(|| format!("there is no user {name}; PostgreSQL's package makes it"))?;
    let number = |at: usize| fields.get(at).and_then(|field| field.parse().ok());
    number(2)
        .zip(number(3))
        .with_context(|| format!("/etc/passwd says nothing useful of {name}"))
}
