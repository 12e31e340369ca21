//! MariaDB's own tests on a stock server, and those that pass there on a cluster with the same settings.
//!
//! Each test is given to `mariadb-test`, as `mariadb-test-run.pl --extern` does it. Unlike there, a server is put back after a test
//! that fails, so that its leftovers fail no others.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use harness::{Cluster, end_of, new_directory};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::stock::run as run_program;
use crate::{Address, SMALLEST_POOL, Stock, sql, up};

/// Those that run unless others are named.
pub const SUITES: [&str; 8] = [
    "innodb",
    "innodb_fts",
    "innodb_gis",
    "gcol",
    "vcol",
    "versioning",
    "parts",
    "main",
];
/// They are unpacked, not installed: `mariadb-server` would start a service.
const PACKAGES: [&str; 5] = [
    "libpcre2-posix3",
    "mariadb-test",
    "mariadb-test-data",
    "mariadb-client",
    "mariadb-server",
];
/// What the suites' own settings file has that tests depend on, and MariaDB's defaults where Borealis has others.
const SETTINGS: [&str; 14] = [
    SMALLEST_POOL,
    "innodb_log_buffer_size=2M",
    "default_storage_engine=MyISAM",
    "character_set_server=latin1",
    "local_infile=ON",
    "key_buffer_size=1M",
    "sort_buffer_size=256K",
    "max_heap_table_size=1M",
    "aria_pagecache_buffer_size=8M",
    "use_stat_tables=preferably",
    "histogram_type=json_hb",
    "log_bin_trust_function_creators=ON",
    "skip_name_resolve=OFF",
    "table_open_cache=421",
];
/// A test that has one of these words wants to start or end its server.
const OWN_SERVER: [&str; 6] = [
    "restart_mysqld",
    "shutdown_mysqld",
    "kill_mysqld",
    "start_mysqld",
    ".expect",
    "shutdown_server",
];
/// A slower test on the stock server is left out.
const STOCK_LIMIT: Duration = Duration::from_secs(10);
/// The stock server syncs nothing, and some tests are thousands of statements of DDL.
const CLUSTER_LIMIT: Duration = Duration::from_secs(300);

/// What one suite has come to.
#[derive(Default, Debug)]
pub struct Outcome {
    /// All of its tests.
    pub tests_count: usize,
    /// Those that need no server of their own and pass on the stock one.
    pub compared_count: usize,
    /// Those of them that fail on the cluster after it has refused a table with compressed rows,
    pub compressed_count: usize,
    /// and the others that fail there.
    pub different: Vec<String>,
}

/// The unpacked packages.
pub struct Suites {
    usr: PathBuf,
}

/// A server that tests run on.
struct Tested<'a> {
    suites: &'a Suites,
    socket: PathBuf,
    port: u16,
    /// What tests know as their `MYSQLTEST_VARDIR`.
    scratch: PathBuf,
}

impl Suites {
    /// Downloads and unpacks the packages into `folder`, unless they are there. The servers' user has to be able to read it.
    pub fn unpack(folder: &Path) -> Result<Suites> {
        let usr = folder.join("usr");
        if !usr.exists() {
            let next = folder.join("next");
            fs::create_dir_all(&next)?;
            run_program(
                Command::new("apt-get")
                    .args(["download", "-qq"])
                    .args(PACKAGES)
                    .current_dir(&next),
            )?;
            for package in fs::read_dir(&next)?.collect::<Result<Vec<_>, _>>()? {
                run_program(Command::new("dpkg").arg("-x").args([&package.path(), &next]))?;
            }
            fs::rename(next.join("usr"), &usr)?;
            fs::remove_dir_all(next)?;
        }
        Ok(Suites { usr })
    }

    fn home(&self) -> PathBuf {
        self.usr.join("share/mysql/mysql-test")
    }

    /// The files of the tests of `suite`, or of the one that `suite.test` names.
    fn tests(&self, name: &str) -> Result<Vec<PathBuf>> {
        let (suite, only) = name
            .split_once('.')
            .map_or((name, None), |(suite, test)| (suite, Some(test)));
        let folder = self.home().join(if suite == "main" {
            "main".to_owned()
        } else {
            format!("suite/{suite}/t")
        });
        let files = fs::read_dir(&folder).with_context(|| format!("there is no suite {suite}"))?;
        let mut tests: Vec<PathBuf> = files.map(|file| Ok(file?.path())).collect::<Result<_>>()?;
        tests.retain(|test| {
            test.extension().is_some_and(|end| end == "test")
                && only.is_none_or(|only| test.file_stem() == Some(only.as_ref()))
        });
        tests.sort();
        Ok(tests)
    }

    /// Runs a suite, or one test, and prints each difference as it is found.
    pub fn run(&self, name: &str) -> Result<Outcome> {
        let (tests, (passed, to_compare)) = (self.tests(name)?, channel());
        let is_shared = |test: &&PathBuf| {
            let text = String::from_utf8_lossy(&fs::read(test).unwrap_or_default()).into_owned();
            !OWN_SERVER.iter().any(|word| text.contains(word))
        };
        std::thread::scope(|scope| {
            let shared = tests.iter().filter(is_shared);
            let on_stock = scope.spawn(move || self.on_stock(shared, |test| Ok(passed.send(test.to_owned())?)));
            let outcome = self.on_cluster(to_compare.into_iter())?;
            on_stock.join().map_err(|_| anyhow!("a panic"))??;
            let tests_count = tests.len();
            Ok(Outcome { tests_count, ..outcome })
        })
    }

    fn on_stock<'a>(
        &self,
        tests: impl Iterator<Item = &'a PathBuf>,
        passed: impl Fn(&Path) -> Result<()>,
    ) -> Result<()> {
        // The first is as on a cluster, and the others make it quick.
        let own = [
            "skip_symbolic_links",
            "debug_no_sync",
            "innodb_flush_method=nosync",
            "innodb_log_file_size=16M",
            "innodb_use_native_aio=0",
        ];
        let mut stock = Stock::up("suite-stock", &[&SETTINGS[..], &own].concat())?;
        let tested = self.prepare(&stock.address(), stock.folder().join("socket"))?;
        let [data, first] = ["data", "first"].map(|name| stock.folder().join(name));
        let copy = |from: &Path, to: &Path| run_program(Command::new("cp").arg("-a").args([from, to]));
        stock
            .kill()
            .and_then(|()| copy(&data, &first))
            .and_then(|_| stock.start())?;
        for test in tests {
            match tested.run(test, STOCK_LIMIT)? {
                Ok(true) => passed(test)?,
                Ok(false) => {}
                Err(_) => {
                    stock.kill()?;
                    fs::remove_dir_all(&data)?;
                    copy(&first, &data).and_then(|_| stock.start())?;
                }
            }
        }
        Ok(fs::remove_dir_all(tested.scratch)?)
    }

    fn on_cluster(&self, tests: impl Iterator<Item = PathBuf>) -> Result<Outcome> {
        let (mut server, mut outcome) = (None, Outcome::default());
        for test in tests {
            let (cluster, tested) = server.take().map_or_else(|| self.cluster(), Ok)?;
            outcome.compared_count += 1;
            if outcome.compared_count.is_multiple_of(100) {
                println!(
                    "... {} tests are compared, up to {}",
                    outcome.compared_count,
                    test.display()
                );
            }
            match tested.run(&test, CLUSTER_LIMIT)? {
                Ok(true) => server = Some((cluster, tested)),
                _ if cluster.log("instance-1")?.contains("table.refuse") => {
                    outcome.compressed_count += 1;
                    fs::remove_dir_all(tested.scratch)?;
                }
                said => {
                    let name = test.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                    let log = cluster.log("instance-1")?;
                    let ends = log
                        .lines()
                        .filter(|line| line.contains("writer_epoch.end") || line.contains("Borealis:"));
                    let said = said.err().unwrap_or_else(|| "it was skipped".to_owned());
                    println!("--- {name}\n{said}\n{}", ends.take(3).collect::<Vec<_>>().join("\n"));
                    outcome.different.push(name);
                    fs::remove_dir_all(tested.scratch)?;
                }
            }
        }
        server.map_or(Ok(()), |(_, tested)| fs::remove_dir_all(tested.scratch))?;
        Ok(outcome)
    }

    fn cluster(&self) -> Result<(Cluster, Tested<'_>)> {
        let cluster = up("suite", &SETTINGS, &["--retention", "0"])?;
        // The tests are `root`, without a password.
        let rights = r#"'{"access":18446744073709551615}'"#;
        sql(
            &cluster,
            &format!("UPDATE mysql.global_priv SET priv = {rights} WHERE user = 'root'; FLUSH PRIVILEGES"),
        )?;
        let root = Address {
            port: cluster.port(),
            user: "root".to_owned(),
            password: String::new(),
        };
        // The accounts of a stock server.
        root.sql(
            "DROP USER admin; INSERT INTO mysql.global_priv SELECT more.host, user, priv FROM mysql.global_priv,
             (SELECT '127.0.0.1' AS host UNION SELECT '::1' UNION SELECT @@hostname) AS more WHERE user = 'root'; FLUSH PRIVILEGES",
        )?;
        let tested = self.prepare(&root, cluster.directory().join("instances/instance-1/sockets/mariadb"))?;
        // A server reads the leap seconds when it starts.
        cluster.replace_writer_asking(&["kill", "writer"], |query| root.sql(query))?;
        Ok((cluster, tested))
    }

    /// Gives a server what the tests expect to find.
    fn prepare(&self, root: &Address, socket: PathBuf) -> Result<Tested<'_>> {
        let read = |path: PathBuf| fs::read_to_string(&path).with_context(|| format!("read {}", path.display()));
        let zones = read("/usr/share/mysql/mysql_test_data_timezone.sql".into())?;
        root.sql(&format!(
            "CREATE DATABASE test CHARACTER SET latin1; CREATE DATABASE mtr CHARACTER SET latin1; USE mysql;\n{zones}"
        ))?;
        let warnings = read(self.home().join("include/mtr_warnings.sql"))?.replace("delimiter ||;", "DELIMITER ||");
        // Some of its comments lack the blank that SQL asks for.
        let warnings: String = warnings
            .split_inclusive('\n')
            .filter(|line| !line.trim_start().starts_with("--"))
            .collect();
        // The server is killed next, and a test would hear of the repair of a table that was open.
        root.sql(&format!("{warnings}\nDELIMITER ;\nFLUSH TABLES"))?;
        let scratch = new_directory("suite-files");
        for folder in [scratch.clone(), scratch.join("tmp"), scratch.join("log")] {
            fs::create_dir_all(&folder)?;
            fs::set_permissions(folder, fs::Permissions::from_mode(0o777))?;
        }
        std::os::unix::fs::symlink(self.home().join("std_data"), scratch.join("std_data"))?;
        Ok(Tested {
            suites: self,
            socket,
            port: root.port,
            scratch,
        })
    }
}

impl Tested<'_> {
    /// Whether a test has passed or was skipped; else the end of what it said.
    fn run(&self, test: &Path, limit: Duration) -> Result<Result<bool, String>> {
        const SKIPPED: i32 = 62;
        let (bin, said) = (self.suites.usr.join("bin"), self.scratch.join("said"));
        let expected = test.with_extension("result").to_string_lossy().replace("/t/", "/r/");
        let server = format!(
            "--no-defaults --user=root --socket={} --port={}",
            self.socket.display(),
            self.port
        );
        let program = |name: &str| format!("{} {server}", bin.join(name).display());
        let mut child = Command::new(bin.join("mariadb-test"))
            .args(server.split(' '))
            .args([
                "--silent",
                "--database=test",
                "--skip-ssl",
                "--max-connect-retries=3",
                "--tail-lines=0",
            ])
            .args([
                format!("--test-file={}", test.display()),
                format!("--result-file={expected}"),
            ])
            .args([
                format!("--logdir={}/log", self.scratch.display()),
                format!("--tmpdir={}/tmp", self.scratch.display()),
            ])
            .arg(format!(
                "--suite-dir={}/",
                test.ancestors()
                    .nth(if expected.contains("/r/") { 2 } else { 1 })
                    .unwrap_or(test)
                    .display()
            ))
            .current_dir(self.suites.home())
            // A cluster's server is another user.
            .envs([("UMASK", "0666"), ("UMASK_DIR", "0777")])
            .env("LD_LIBRARY_PATH", self.suites.usr.join("lib/x86_64-linux-gnu"))
            .envs([
                ("MYSQLTEST_VARDIR", self.scratch.clone()),
                ("MYSQL_TMP_DIR", self.scratch.join("tmp")),
            ])
            .envs([
                ("MYSQL_TEST_DIR", self.suites.home()),
                ("MASTER_MYSOCK", self.socket.clone()),
            ])
            .envs([
                ("MYISAMCHK", bin.join("myisamchk")),
                ("MARIA_CHK", bin.join("aria_chk")),
            ])
            .envs([
                ("MYSQL", format!("mariadb {server}")),
                ("MASTER_MYPORT", self.port.to_string()),
            ])
            .envs([
                ("MYSQL_DUMP", program("mariadb-dump")),
                ("MYSQL_IMPORT", program("mariadb-import")),
            ])
            .stdin(Stdio::null())
            .stdout(File::create(&said)?)
            .stderr(File::options().append(true).open(&said)?)
            .process_group(0)
            .spawn()?;
        let ended = end_of(&mut child, "the test", limit);
        // With what it has started, if anything is left.
        let killed = kill_process_group(Pid::from_child(&child), Signal::KILL);
        ensure!(matches!(killed, Ok(()) | Err(rustix::io::Errno::SRCH)), "{killed:?}");
        let said = String::from_utf8_lossy(&fs::read(said)?).into_owned();
        let telling = said
            .lines()
            .filter(|line| line.starts_with(['-', '+']) || line.contains("ysqltest: "));
        let telling = telling.take(12).map(|line| line.chars().take(260).collect::<String>());
        Ok(match ended.map(|how| how.code()) {
            Ok(Some(0)) => Ok(true),
            Ok(Some(SKIPPED)) => Ok(false),
            Ok(_) => Err(telling.collect::<Vec<_>>().join("\n")),
            Err(error) => Err(error.to_string()),
        })
    }
}
