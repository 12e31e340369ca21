//! Stock drivers that never reconnect, and a ledger of what each was told while their servers are replaced.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, PipeReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

/// The folder of the clients' programs.
pub const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients");
/// The interpreter that has Debian's PyMySQL.
pub const PYTHON: &str = "/usr/bin/python3";
const CONNECTOR_J: &str = "/usr/share/java/mariadb-java-client.jar";
const STATE: &str = "SELECT CONCAT_WS(' ', CONNECTION_ID(), CURRENT_USER(), DATABASE(), @@time_zone, (7))";
const PAUSE: Duration = Duration::from_millis(10);

/// A client library.
#[derive(Clone, Copy, Debug)]
pub enum Driver {
    /// The `mariadb` client.
    CommandLine,
    /// PyMySQL.
    Python,
    /// MariaDB Connector/J, with prepared statements in the server.
    Java,
}

/// One connection as `admin`, which continues after an error.
pub struct Shell {
    child: Child,
    output: BufReader<PipeReader>,
}

impl Shell {
    /// Returns before the client has logged in.
    pub fn open(driver: Driver, endpoint: SocketAddr, password: &str, has_tls: bool) -> Result<Shell> {
        let (host, port) = (endpoint.ip(), endpoint.port());
        let words = match driver {
            Driver::CommandLine => {
                format!("mariadb --no-defaults -BNnfvv --skip-reconnect -u admin -h {host} -P {port} --ssl={has_tls}")
            }
            Driver::Python => format!("{PYTHON} shell.py {host} {port} {has_tls}"),
            Driver::Java => {
                format!("java -XX:TieredStopAtLevel=1 -cp {CONNECTOR_J} Shell.java {host} {port} {has_tls}")
            }
        };
        let (words, (output, writer)) = (Vec::from_iter(words.split(' ')), std::io::pipe()?);
        let child = Command::new(words[0])
            .args(&words[1..])
            .current_dir(CLIENTS)
            .env("MYSQL_PWD", password)
            .stdin(Stdio::piped())
            .stderr(writer.try_clone()?)
            .stdout(writer)
            .spawn();
        Ok(Shell {
            child: child.with_context(|| format!("start {driver:?}"))?,
            output: BufReader::new(output),
        })
    }

    /// Runs one statement, and returns its last row. An error of the server begins with `ERROR` and its number.
    pub fn sql(&mut self, statement: &str) -> Result<String> {
        writeln!(self.child.stdin.as_mut().context("the client's input")?, "{statement};")?;
        let mut lines = Vec::new();
        for line in (&mut self.output).lines() {
            match line? {
                line if line.starts_with("ERROR") => bail!(line),
                line if line.starts_with("Query OK") || line.contains(" in set") => {
                    return Ok(lines.pop().unwrap_or_default());
                }
                line => lines.push(line),
            }
        }
        bail!("the client has ended: {lines:?}")
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // It may have ended by itself.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// What a client was told about a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Told {
    /// It got no error.
    Committed,
    /// It got error 1213.
    RolledBack,
    /// It got error 1180.
    Unknown,
}

/// Gives each driver an idle and a busy client, one of them with TLS, and calls `replace` for each round. Insists that idle clients
/// notice nothing, and that the rows match what the busy ones were told. Returns how often they were told what.
pub fn keep_ledger(
    drivers: &[Driver],
    open: &dyn Fn(Driver, bool) -> Result<Shell>,
    rounds_count: usize,
    replace: &dyn Fn(usize) -> Result<()>,
) -> Result<BTreeMap<Told, usize>> {
    let mut owner = open(Driver::CommandLine, true)?;
    owner.sql("SET group_concat_max_len = 1 << 24")?;
    owner.sql("CREATE DATABASE told")?;
    owner.sql("CREATE TABLE told.line (id SERIAL, n BIGINT)")?;
    let (mut idle, mut busy) = (Vec::new(), Vec::new());
    for (index, driver) in drivers.iter().enumerate() {
        for (group, has_tls) in [(&mut idle, index % 2 == 0), (&mut busy, index % 2 != 0)] {
            let mut shell = open(*driver, has_tls)?;
            shell.sql("/*! USE told */")?;
            shell.sql("SET time_zone = '+05:00'")?;
            group.push((driver, shell.sql(STATE)?, shell));
        }
    }
    let (next, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let lines = std::thread::scope(|scope| {
        let threads = Vec::from_iter(busy.iter_mut().map(|(driver, _, shell)| {
            scope.spawn(|| write(shell, &next, &is_over).with_context(|| format!("the busy client of {:?}", *driver)))
        }));
        let replaced = (0..rounds_count).try_for_each(|round| {
            std::thread::sleep(20 * PAUSE);
            replace(round)?;
            idle.iter_mut()
                .try_for_each(check_state)
                .with_context(|| format!("after round {round}"))
        });
        is_over.store(true, Ordering::Relaxed);
        replaced.and(
            threads
                .into_iter()
                .map(|thread| thread.join().expect("no client panics"))
                .collect::<Result<Vec<_>>>(),
        )
    })?;
    busy.iter_mut().try_for_each(check_state)?;
    let (mut found, mut counts) = (BTreeMap::<u64, u64>::new(), BTreeMap::new());
    for n in owner.sql("SELECT GROUP_CONCAT(n) FROM told.line")?.split(',') {
        *found.entry(n.parse()?).or_default() += 1;
    }
    for (n, told) in lines.concat() {
        let matches = found.get(&n).map_or(told != Told::Committed, |count| {
            told != Told::RolledBack && *count == 1 + n % 2
        });
        ensure!(matches, "line {n} was {told:?}, and has {:?} rows", found.get(&n));
        *counts.entry(told).or_default() += 1;
    }
    Ok(counts)
}

fn check_state((driver, expected, shell): &mut (&Driver, String, Shell)) -> Result<()> {
    let state = shell.sql(STATE).with_context(|| format!("{driver:?}"))?;
    ensure!(state == *expected, "{driver:?} had {expected}, and has {state}");
    Ok(())
}

/// An even line is one row in autocommit mode, and an odd one is a transaction with two rows.
fn write(shell: &mut Shell, next: &AtomicU64, is_over: &AtomicBool) -> Result<Vec<(u64, Told)>> {
    let mut lines = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let n = next.fetch_add(1, Ordering::Relaxed);
        let insert = &*format!("INSERT INTO line (n) VALUES ({n})");
        let statements: &[&str] = if n % 2 == 1 {
            &["BEGIN", insert, insert, "COMMIT"]
        } else {
            &[insert]
        };
        lines.push(
            match statements
                .iter()
                .try_for_each(|statement| shell.sql(statement).map(|_| std::thread::sleep(PAUSE)))
            {
                Ok(()) => (n, Told::Committed),
                Err(error) if error.to_string().starts_with("ERROR 1213") => (n, Told::RolledBack),
                Err(error) if error.to_string().starts_with("ERROR 1180") => (n, Told::Unknown),
                Err(error) => return Err(error),
            },
        );
    }
    Ok(lines)
}
