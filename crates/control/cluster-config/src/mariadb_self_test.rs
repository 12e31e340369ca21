//! Tests an unknown point release of MariaDB on a scratch cluster, before it runs on a real volume.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cluster_records::engine_name::{MariadbMajor, Series};
use cluster_records::files::remove_folder;
use cluster_records::layout::Layout;
use compute_mariadb::programs::UNTESTED;
use control_api::error;

use crate::this_host;

/// It splits and merges pages, stores long values, and rebuilds a table.
const WORKLOAD: &str = "CREATE DATABASE d; USE d; CREATE TABLE t (id INT PRIMARY KEY, k INT, v LONGTEXT, KEY (k));
    INSERT t SELECT seq * 7919 % 20011, seq, REPEAT(MD5(seq), IF(seq % 100, 5, 900)) FROM seq_1_to_20000;
    ALTER TABLE t ADD KEY (v(9)), FORCE; UPDATE t SET k = -k, v = REVERSE(v) WHERE id % 3 = 0; DELETE FROM t WHERE id % 5 < 2;
    BEGIN; DELETE FROM t; ROLLBACK; ALTER TABLE t ADD n INT DEFAULT 1; INSERT t (id) VALUES (-1)";
const VERIFICATION: &str = "CHECKSUM TABLE d.t; CHECK TABLE d.t";

/// Runs the test unless the installed release is known to work. `announce` gets its version first.
pub fn require(home: &Layout, major: MariadbMajor, announce: impl FnOnce(&str)) -> Result<()> {
    let tested = major.tested_release();
    let is_waived = std::env::var_os(UNTESTED).is_some_and(|value| value == "1");
    let Some(version) =
        this_host::engine_version(home, Series::Mariadb(major))?.filter(|version| version != tested && !is_waived)
    else {
        return Ok(());
    };
    let path = home.directory().join("tested-mariadb");
    let open = || Ok(File::options().read(true).append(true).create(true).open(&path)?);
    let (mut record, mut passed) = (daemon_clients::audit::as_owner(home, open)?, String::new());
    record.lock()?;
    record.read_to_string(&mut passed)?;
    if passed.lines().any(|line| line == version) {
        return Ok(());
    }
    announce(&version);
    let scratch = Scratch(home.directory().join("self-test"));
    scratch.remove()?;
    let outcome = scratch.test(major);
    outcome.and(scratch.remove()).with_context(|| {
        error!(InvalidConfiguration, "MariaDB {version} has failed its self-test"; "install MariaDB {tested}, or upgrade Borealis; {UNTESTED}=1 skips the test")
    })?;
    Ok(writeln!(record, "{version}")?)
}

struct Scratch(PathBuf);

impl Scratch {
    /// After the kill, every page comes from the redo of the storage nodes.
    fn test(&self, major: MariadbMajor) -> Result<()> {
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?
            .local_addr()?
            .port()
            .to_string();
        let version = format!("--engine-version={major}");
        self.run(&["up", "--engine", "mariadb", &version, "--readers", "1", "--port", &port])?;
        let sql = |statements| self.run(&["sql", "--", "-Ne", statements]);
        sql(WORKLOAD)?;
        let before = sql(VERIFICATION)?;
        self.run(&["kill", "writer"])?;
        let after = sql(VERIFICATION)?;
        ensure!(
            after == before && after.ends_with("OK\n"),
            "a table has changed in a crash, from {before:?} to {after:?}"
        );
        Ok(())
    }

    fn remove(&self) -> Result<()> {
        if Layout::new(self.0.clone()).cluster_file().exists() {
            self.run(&["down"])?;
        }
        remove_folder(&self.0)
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        let owner = self.0.with_file_name("").metadata()?;
        // This path works even if the owner may not enter the program's folder.
        let mut command = Command::new("/proc/self/exe");
        command
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env(UNTESTED, "1")
            .env("BOREALIS_MARIADB_INNODB_BUFFER_POOL_SIZE", "32M");
        if rustix::process::geteuid().is_root() {
            command.uid(owner.uid()).gid(owner.gid());
        }
        let output = command
            .arg("--dir")
            .arg(&self.0)
            .args(arguments)
            .current_dir("/")
            .stdin(Stdio::null())
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
