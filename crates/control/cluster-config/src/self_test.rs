//! Tests an unknown build of MariaDB or MySQL on a scratch cluster, before it runs on a real volume.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cluster_records::engine_name::Series;
use cluster_records::files::remove_folder;
use cluster_records::layout::Layout;
use compute_mysql::programs::{TESTED_BUILD, VARIABLE};
use control_api::error;

use crate::installed::mysql_programs;

/// It splits and merges pages, stores long values, builds an index, and rebuilds a table.
const WORKLOAD: &str = "CREATE DATABASE d; USE d; CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, k INT, v LONGTEXT, KEY (k));
    INSERT t WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 199), seq (n) AS (
        SELECT 1 + a.n * 100 + b.n FROM s a, s b WHERE b.n < 100
    ) SELECT n * 7919 % 20011, n, REPEAT(MD5(n), IF(n % 100, 5, 900)) FROM seq;
    ALTER TABLE t ADD KEY (v(9)), FORCE; UPDATE t SET k = -k, v = REVERSE(v) WHERE id % 3 = 0; DELETE FROM t WHERE id % 5 < 2;
    BEGIN; DELETE FROM t; ROLLBACK; ALTER TABLE t ADD n INT DEFAULT 1; INSERT t (id) VALUES (-1)";
const VERIFICATION: &str = "CHECKSUM TABLE d.t; CHECK TABLE d.t";

/// Runs the test unless the installed build is known to work. `announce` gets its name first.
pub fn require(home: &Layout, series: Series, announce: impl FnOnce(&str)) -> Result<()> {
    let (installed, tested) = match series {
        // Each record of its WAL is checked before it is shipped.
        Series::Postgresql(_) => return Ok(()),
        Series::Mariadb(major) => (major.programs().check(), major.tested_release()),
        Series::Mysql => (mysql_programs(home).build(), TESTED_BUILD),
    };
    let (title, waiver) = (series.engine().title(), waiver(series));
    let is_waived = std::env::var_os(&waiver).is_some_and(|value| value == "1");
    // A host that runs no instances needs no server.
    let Some(version) = installed.ok().filter(|version| version != tested && !is_waived) else {
        return Ok(());
    };
    let path = home.directory().join(format!("tested-{}", title.to_lowercase()));
    let open = || Ok(File::options().read(true).append(true).create(true).open(&path)?);
    let (mut record, mut passed) = (daemon_clients::audit::as_owner(home, open)?, String::new());
    record.lock()?;
    record.read_to_string(&mut passed)?;
    if passed.lines().any(|line| line == version) {
        return Ok(());
    }
    announce(&format!("{title} {version}"));
    let scratch = Scratch {
        directory: home.directory().join("self-test"),
        series,
        mysql_server: mysql_programs(home).mysqld,
    };
    scratch.remove()?;
    let outcome = scratch.test();
    outcome.and(scratch.remove()).with_context(|| {
        error!(InvalidConfiguration, "{title} {version} has failed its self-test"; "install {title} {tested}, or upgrade Borealis; {waiver}=1 skips the test")
    })?;
    Ok(writeln!(record, "{version}")?)
}

/// With `1` in this variable, any build of a series is taken without a test.
fn waiver(series: Series) -> String {
    format!("BOREALIS_UNTESTED_{}", series.engine().title().to_uppercase())
}

struct Scratch {
    directory: PathBuf,
    series: Series,
    mysql_server: PathBuf,
}

impl Scratch {
    /// After the kill, every page comes from the redo of the storage nodes.
    fn test(&self) -> Result<()> {
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let engine = self.series.engine();
        let options = format!(
            "up --engine {} --engine-version {} --readers 1 --no-backup --temporary --isolation off --port {port}",
            engine.title(),
            self.series.version()
        );
        self.run(&Vec::from_iter(options.split(' ')))?;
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
        if Layout::new(self.directory.clone()).cluster_file().exists() {
            self.run(&["down"])?;
        }
        remove_folder(&self.directory)
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        let owner = self.directory.with_file_name("").metadata()?;
        // This path works even if the owner may not enter the program's folder.
        let mut command = Command::new("/proc/self/exe");
        command
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env(waiver(self.series), "1")
            .env(VARIABLE, &self.mysql_server)
            .env("BOREALIS_MYSQL_INNODB_BUFFER_POOL_SIZE", "32M")
            .env("BOREALIS_MARIADB_INNODB_BUFFER_POOL_SIZE", "32M");
        if rustix::process::geteuid().is_root() {
            command.uid(owner.uid()).gid(owner.gid());
        }
        let output = command
            .arg("--dir")
            .arg(&self.directory)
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
