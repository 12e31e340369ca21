//! The package, installed below a folder of its own: no checkout, no cargo, and a user without rights whose home is empty.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::{Ports, new_directory, program};

/// `nobody`, and its group.
const NOBODY: u32 = 65_534;

/// A root folder of dpkg's, with the package file beside it.
struct Installation {
    folder: PathBuf,
    ports: Ports,
}

impl Drop for Installation {
    fn drop(&mut self) {
        // It stops nothing where all went well. A leftover in the temporary folder harms nobody.
        let _ = self.as_nobody(&program(), &["down"]).output();
        crash_check::tear_down(&self.folder);
        let _ = fs::remove_dir_all(&self.folder);
    }
}

impl Installation {
    fn new() -> Result<Installation> {
        // Short names: a cluster's directory has at most 60 bytes.
        let folder = new_directory("p");
        let installation = Installation {
            folder,
            ports: Ports::take(),
        };
        for folder in ["updates", "info"] {
            fs::create_dir_all(installation.root().join("var/lib/dpkg").join(folder))?;
        }
        fs::write(installation.root().join("var/lib/dpkg/status"), "")?;
        let home = installation.folder.join("home");
        fs::create_dir(&home)?;
        chown(&home, Some(NOBODY), Some(NOBODY))?;
        Ok(installation)
    }

    fn root(&self) -> PathBuf {
        self.folder.join("r")
    }

    /// Where the service has its cluster.
    fn directory(&self) -> PathBuf {
        self.root().join("var/lib/borealis")
    }

    /// What dpkg and the package's scripts say. PostgreSQL is the machine's own, outside of this root.
    fn dpkg(&self, arguments: &[&str]) -> Result<String> {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg("--root").arg(self.root());
        dpkg.args(["--force-depends", "--force-script-chrootless"])
            .args(arguments);
        said(&mut dpkg)
    }

    fn as_nobody(&self, program: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command
            .arg("--dir")
            .arg(self.directory())
            .args(arguments)
            .current_dir("/")
            .env_clear()
            .env("HOME", self.folder.join("home"))
            .env("PATH", "/usr/bin:/bin")
            .stdin(Stdio::null())
            .uid(NOBODY)
            .gid(NOBODY);
        command
    }

    /// Runs the program that the package brought.
    fn borealis(&self, arguments: &[&str]) -> Result<String> {
        said(&mut self.as_nobody(&self.root().join("usr/bin/borealis"), arguments))
    }

    fn up(&self) -> Result<()> {
        let port = self.ports.endpoint().to_string();
        self.borealis(&["up", "--port", &port, "--ports", &self.ports.of_daemons()])
            .map(drop)
    }
}

/// What a program says, on both channels; it has to succeed.
fn said(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {text}");
    Ok(text)
}

/// Answers with its path. It is not compressed: that takes longer than all else here.
fn make_package(folder: &Path) -> Result<String> {
    let mut packaging = Command::new(env!("CARGO_BIN_EXE_packaging"));
    said(
        packaging
            .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
            .arg(program())
            .arg(folder),
    )
}

#[test]
fn a_package_serves_a_user_without_rights_and_leaves_the_data_behind() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        test_support::skip("only root installs packages");
        return Ok(());
    }
    let installation = Installation::new()?;
    let packages = installation.folder.join("packages");
    let package = make_package(&packages)?;
    let package = package.trim();

    installation.dpkg(&["--install", package])?;
    ensure!(!installation.directory().exists(), "the installation made a cluster");
    fs::create_dir_all(installation.directory())?;
    chown(installation.directory(), Some(NOBODY), Some(NOBODY))?;
    installation.up()?;
    installation.borealis(&["psql", "--", "-c", "CREATE TABLE kept AS SELECT 42 AS n"])?;

    // The package goes while its cluster runs.
    let goodbye = installation.dpkg(&["--remove", "borealis"])?;
    ensure!(goodbye.contains("everything is stopped"), "{goodbye}");
    ensure!(goodbye.contains("is kept"), "{goodbye}");
    ensure!(
        !installation.root().join("usr/bin/borealis").exists(),
        "the program is still there"
    );

    installation.dpkg(&["--install", package])?;
    installation.up()?;
    let rows = installation.borealis(&["psql", "--", "-At", "-c", "SELECT n FROM kept"])?;
    ensure!(rows.trim() == "42", "{rows}");
    let goodbye = installation.dpkg(&["--purge", "borealis"])?;
    ensure!(goodbye.contains("is kept"), "{goodbye}");
    ensure!(
        installation.directory().join("cluster.json").exists(),
        "purging deleted the data"
    );
    Ok(())
}

/// What a shell refuses helps nobody; what the program's help teaches, its manual page teaches.
#[test]
fn completions_and_manual_pages_follow_the_command_line_and_the_archive_runs() -> Result<()> {
    let folder = new_directory("documents");
    make_package(&folder)?;
    let tree = folder.join("tree");
    let completions = tree.join("usr/share/bash-completion/completions/borealis");
    said(Command::new("bash").arg("-n").arg(&completions))?;
    let complete = "source \"$0\"; COMP_WORDS=(borealis storage re); COMP_CWORD=2; _borealis borealis re storage; echo ${COMPREPLY[@]}";
    let completed = said(Command::new("bash").args(["-c", complete]).arg(&completions))?;
    ensure!(completed.trim() == "replace remove", "{completed}");
    let pages = tree.join("usr/share/man/man1");
    let page = said(
        Command::new("gzip")
            .args(["-dc"])
            .arg(pages.join("borealis-storage-replace.1.gz")),
    )?;
    ensure!(page.contains("borealis storage replace"), "{page}");
    let hidden = pages.join("borealis-agent.1.gz");
    ensure!(!hidden.exists(), "nobody starts the agent by hand");
    let unpack = "mkdir local; tar -xf borealis-*.tar.gz -C local --strip-components=1; local/bin/borealis --version; cat *.cdx.json";
    let unpacked = said(Command::new("sh").args(["-ec", unpack]).current_dir(&folder))?;
    for expected in [env!("CARGO_PKG_VERSION"), "pkg:cargo/rustls@"] {
        ensure!(unpacked.contains(expected), "{unpacked}");
    }
    ensure!(!unpacked.contains("proptest"), "the bill names a library of the tests");
    fs::remove_dir_all(folder)?;
    Ok(())
}
