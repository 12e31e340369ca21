//! Every endpoint serves instances on any host, and PostgreSQL sessions follow the writer from host to host.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result};
use harness::SOON;
use harness::hosts::{self, Host, Ledger, Network};
use harness::wire::{Wire, encrypted, query};
use serde_json::Value;

use crate::sessions::kept_clients::{ONE, SETUP, all_answers, furnished};

const HEALTH_PORT: u16 = 5481;

/// A session with and one without TLS at each of some hosts, and what each answered at first.
pub struct Sessions(Vec<(Wire, Vec<String>)>);

impl Sessions {
    pub fn open(hosts: &[Host]) -> Result<Sessions> {
        hosts[0].sql(SETUP)?;
        let mut sessions = Vec::new();
        for host in hosts {
            for url in urls(host)? {
                let mut wire = furnished(&url)?;
                let answers = all_answers(&mut wire)?;
                sessions.push((wire, answers));
            }
        }
        Ok(Sessions(sessions))
    }

    pub fn check(&mut self, after: &str) -> Result<()> {
        for (index, (wire, answers)) in self.0.iter_mut().enumerate() {
            let what = format!("session {index} after {after}");
            assert_eq!(all_answers(wire).context(what.clone())?, *answers, "{what}");
            assert_eq!(wire.sql("SELECT inet_client_addr()")?, row("192.0.2.254"), "{what}");
            // That query has dropped the unnamed statement, which this prepares again.
            all_answers(wire)?;
        }
        Ok(())
    }
}

pub fn row(value: &str) -> String {
    format!("T, D {value}, C SELECT 1, Z I")
}

pub fn urls(host: &Host) -> Result<[String; 2]> {
    Ok([host.url()?, encrypted(&host.url()?, &host.directory())])
}

pub fn health(host: &Host, path: &str) -> Result<u16> {
    let (mut stream, mut response) = (TcpStream::connect((host.address(), HEALTH_PORT))?, String::new());
    stream.set_read_timeout(Some(SOON))?;
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut response)?;
    Ok(response.split(' ').nth(1).context("a status line")?.parse()?)
}

pub fn wait_for_sleepers(network: &Network, count: usize) -> Result<()> {
    let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    network.wait_for("the statements to run", || {
        Ok(network.sql(sleepers)? == count.to_string())
    })
}

/// Waits until the host has an available instance, and returns its name.
fn instance_on(network: &Network, host: &Host) -> Result<String> {
    let name = host.name()?;
    let find = || {
        let status = network.status()?;
        let mut instances = status["instances"].as_array().into_iter().flatten();
        let found = instances.find(|instance| instance["host"] == name && instance["state"] == "available");
        anyhow::Ok(found.and_then(|instance| instance["name"].as_str()).map(str::to_owned))
    };
    network.wait_for("an instance on the host", || Ok(find()?.is_some()))?;
    find()?.context("the instance has left")
}

/// The URL for a client on the host itself.
fn loopback_url(host: &Host) -> Result<String> {
    Ok(host.url()?.replace(&host.address().to_string(), "127.0.0.1"))
}

#[test]
#[ignore = "takes minutes"]
fn every_endpoint_serves_every_instance() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        let checks = [health(&a, "/writer")?, health(&b, "/writer")?, health(&b, "/ready")?];
        assert_eq!(checks, [200, 503, 200]);
        let large = "x".repeat(5 << 20);
        for url in urls(&b)? {
            let mut wire = Wire::open(&url)?;
            assert!(wire.sql(&format!("SELECT '{large}'"))? == row(&large));
            for host in [&a, &b, &c] {
                wire.send(&query("SELECT pg_sleep(600)"))?;
                wait_for_sleepers(network, 1)?;
                wire.cancel_at((host.address(), hosts::PORT).into())?;
                assert_eq!(wire.answer()?, "T, E 57014, Z I");
            }
            assert!(c.borealis(&["clients"])?.contains("192.0.2.254"));
            c.borealis(&["clients", "terminate", "--database", "postgres"])?;
            assert!(wire.answer()?.starts_with("E 57P01"));
        }

        let cluster: Value = serde_json::from_slice(&std::fs::read(a.directory().join("cluster.json"))?)?;
        let reader_port = cluster["reader_port"].as_u64().context("a reader endpoint")? as u16;
        let reader = || a.sql_at(reader_port, "SELECT pg_postmaster_start_time()");
        network.wait_for("clients on both readers", || Ok(reader()? != reader()?))?;

        let psql = |host: &Host| {
            host.shell(&format!(
                "psql -XAtc 'SELECT inet_client_addr()' '{}'",
                loopback_url(host)?
            ))
        };
        assert_eq!(psql(&b)?.trim(), "127.0.0.1");
        a.shell("sed -i '1i host all all 127.0.0.1/32 trust' $BOREALIS_DIR/pg_hba.conf; borealis reload")?;
        network.wait_for("the refusal of trust", || {
            Ok(psql(&b).is_err_and(|error| format!("{error:#}").contains("loopback client of another host")))
        })?;
        psql(&a)?;

        c.isolate()?;
        network.wait_for("a failed check", || Ok(health(&c, "/ready")? == 503))?;
        let connected = TcpStream::connect((c.address(), hosts::PORT));
        assert!(connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused));
        c.heal()?;
        network.wait_for("the endpoint to reopen", || Ok(c.sql("SELECT 1").is_ok()))
    })
}

#[test]
#[ignore = "takes minutes"]
fn sessions_survive_failovers_and_restarts_of_the_proxies() -> Result<()> {
    hosts::isolated(|network| {
        let all = network.three_hosts(&[])?;
        let [a, b, c] = &all;
        // With fewer backends than clients, sessions are attached, detached and multiplexed.
        for host in &all {
            let file = host.directory().join("config/proxy.json");
            let mut settings: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
            settings["backends_max"] = 4.into();
            std::fs::write(file, settings.to_string())?;
            host.borealis(&["restart", "proxy"])?;
        }
        let (mut sessions, ledger) = (Sessions::open(&all)?, Ledger::start(network, 6)?);
        for host in [b, a] {
            ledger.wait_for_more(50)?;
            host.borealis(&["restart", "proxy"])?;
            sessions.check("a proxy's restart")?;
        }

        // The second request is still unread at the failover, and is too long for the session's state.
        let (successor, mut pipelining) = (instance_on(network, b)?, Wire::open(&urls(b)?[1])?);
        pipelining.send(&query("SELECT pg_sleep(600)"))?;
        pipelining.send(&query(&format!("SELECT length('{}')", "x".repeat(300_000))))?;
        wait_for_sleepers(network, 1)?;
        c.borealis(&["failover", "--to", &successor])?;
        assert_eq!(
            [pipelining.answer()?, pipelining.answer()?],
            ["E 40001, Z I", &row("300000")]
        );
        sessions.check("a planned failover")?;

        instance_on(network, c)?;
        b.borealis(&["kill", &successor])?;
        sessions.check("a crash")?;
        assert_eq!(pipelining.sql("SELECT 1")?, ONE);
        ledger.wait_for_more(50)?;
        assert_eq!(ledger.troubles().dropped, 0);
        ledger.settle(network).map(drop)
    })
}

#[test]
fn sessions_survive_the_silent_death_of_the_writers_host() -> Result<()> {
    hosts::isolated(|network| {
        let [a, survivors @ ..] = network.three_hosts(&[])?;
        let mut idle = Sessions::open(&survivors)?;
        a.sql("CREATE TABLE notes (text text)")?;
        let mut busy = Vec::new();
        for url in [urls(&survivors[0])?, urls(&survivors[1])?].concat() {
            let open = || Wire::open(&url);
            let [mut in_block, mut in_flight, mut pipelining, mut pinned] = [open()?, open()?, open()?, open()?];
            in_block.sql("BEGIN; INSERT INTO notes VALUES ('lost')")?;
            in_flight.send(&query(
                "DO $$BEGIN INSERT INTO notes VALUES ('once'); COMMIT; PERFORM pg_sleep(600); END$$",
            ))?;
            pipelining.send(&query("SELECT pg_sleep(600)").repeat(2))?;
            pinned.sql("LISTEN news")?;
            busy.push([in_block, in_flight, pipelining, pinned]);
        }
        wait_for_sleepers(network, 2 * busy.len())?;
        a.kill()?;
        for [in_block, in_flight, pipelining, pinned] in &mut busy {
            assert_eq!(in_flight.answer()?, "E 40003, Z I");
            assert_eq!(in_flight.sql("SELECT 1")?, ONE);
            assert_eq!(in_block.sql("COMMIT")?, "E 40001, Z I");
            assert!(pipelining.answer().ok().is_none_or(|answer| answer == "closed"));
            assert!(pinned.answer()?.starts_with("E 57P01"));
        }
        network.wait_for("the writer to list the idle sessions of both hosts", || {
            let detached = "SELECT count(*) FROM pg_stat_activity WHERE 2 ^ 30 <= pid";
            Ok(idle.0.len() <= network.sql(detached)?.parse()?)
        })?;
        idle.check("the host's death")?;
        assert_eq!(network.sql("SELECT text, count(*) FROM notes GROUP BY 1")?, "once|4");
        Ok(())
    })
}

#[test]
fn mariadb_sees_the_address_of_a_forwarded_client() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b] = [network.add_host("a")?, network.add_host("b")?];
        a.up(&["--engine", "mariadb"])?;
        b.join(&a, &["--roles", "endpoint"])?;
        network.wait_for("the second endpoint", || Ok(b.sql("SELECT 1").is_ok()))?;
        assert_eq!(b.sql("SELECT user()")?, "admin@192.0.2.254");
        b.sql(&format!("CREATE USER local@'127.0.0.1', remote@'{}'", b.address()))?;
        let login = |host: &Host, user: &str| {
            let port = hosts::PORT;
            host.shell(&format!(
                "mariadb --no-defaults --ssl -h 127.0.0.1 -P {port} -u {user} -e 'SELECT 1'"
            ))
        };
        login(&a, "local")?;
        login(&b, "remote")?;
        assert!(login(&b, "local").is_err());
        Ok(())
    })
}
