//! `up --listen`: clients on other machines.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use bytes::BytesMut;
use harness::wire::{Wire, query};
use harness::{Cluster, SOON, end_of, postgresql_bin, signal};
use postgres_protocol::message::frontend;
use serde_json::json;

use super::encryption::said;
use super::namespaces::{HOST, HOST_V6, Machine, Running, on_isolated_host};

const ADDRESS: &str =
    "SELECT host(client_addr) FROM pg_stat_activity WHERE pid = pg_backend_pid() AND client_addr = inet_client_addr()";
/// The codes of `AuthenticationSASL` and `AuthenticationOk`.
const ASKS_PASSWORD: u8 = 10;
const ADMITS: u8 = 0;

#[track_caller]
fn assert_has(text: String, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

/// A PostgreSQL client on the machine, which has a copy of the certificate authority.
fn client(machine: &Machine, cluster: &Cluster, program: &str) -> Command {
    let mut command = machine.command(Path::new(postgresql_bin()).join(program));
    command
        .env("PGSSLROOTCERT", cluster.directory().join("tls/ca.crt"))
        .env("PGHOSTADDR", HOST);
    command
}

/// The address that PostgreSQL sees of the machine, or psql's error.
fn log_in(machine: &Machine, cluster: &Cluster, url: &str) -> Result<String> {
    said(client(machine, cluster, "psql").args(["-XqAtw", "-c", ADDRESS, url]))
}

/// Sends a startup message, followed by `pipelined`, from and to the host's own external address.
fn knock(cluster: &Cluster, option: (&str, &str), pipelined: &[u8]) -> Result<TcpStream> {
    let (mut stream, mut message) = (TcpStream::connect((HOST, cluster.port()))?, BytesMut::new());
    stream.set_read_timeout(Some(SOON))?;
    frontend::startup_message([("user", "postgres"), ("database", "postgres"), option], &mut message)?;
    stream.write_all(&[&message, pipelined].concat())?;
    Ok(stream)
}

/// The body of the next message of this kind.
fn next(stream: &mut TcpStream, wanted: u8) -> Result<Vec<u8>> {
    loop {
        let mut head = [0; 5];
        stream.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        stream.read_exact(&mut body)?;
        if kind == wanted {
            return Ok(body);
        }
    }
}

#[test]
fn a_remote_pgbench_runs_through_a_restart_a_kill_and_a_frozen_writer() -> Result<()> {
    on_isolated_host(|host| {
        let (allowed, other) = (host.add_machine(2)?, host.add_machine(3)?);
        let mut cluster = Cluster::prepare("remote-load", &[])?;
        cluster.start_with(&["--listen", HOST, "--allow", "192.0.2.2/32"])?;
        assert!(
            cluster
                .url()
                .ends_with(&format!("@{HOST}:{}/postgres?sslmode=verify-full", cluster.port()))
        );
        cluster.sql(
            "CREATE TABLE ledger (client int, n int, address inet DEFAULT inet_client_addr(), PRIMARY KEY (client, n))",
        )?;
        let script = cluster.directory().with_file_name("insert.sql");
        std::fs::write(&script, "INSERT INTO ledger VALUES (:client_id, :n);\n\\set n :n + 1\n")?;
        let mut pgbench = client(&allowed, &cluster, "pgbench");
        pgbench.args("-n -c 4 -T 3600 -R 100 -D n=1 -M prepared --max-tries 100 -f".split(' '));
        pgbench
            .arg(script)
            .arg(format!("--random-seed={}", test_support::seed()))
            .arg(cluster.url());
        let mut pgbench = Running(pgbench.stdout(Stdio::piped()).spawn()?);
        let every_client_commits = || {
            let highest = cluster.sql("SELECT coalesce(max(n), 0) FROM ledger")?;
            let ahead = format!("SELECT count(DISTINCT client) FROM ledger WHERE {highest} < n");
            cluster.wait_for(
                "commits of all clients",
                SOON,
                |cluster| Ok(cluster.sql(&ahead)? == "4"),
            )
        };
        every_client_commits()?;
        for order in [&["restart"][..], &["kill", "writer"]] {
            cluster.replace_writer(order)?;
            every_client_commits()?;
        }
        for process in ["process_pid", "pid"] {
            cluster.wait_until_available()?;
            let epoch = cluster.epoch()?;
            signal("-STOP", &cluster.writer()?[process].to_string())?;
            cluster.wait_for("another writer", SOON, |cluster| Ok(epoch < cluster.epoch()?))?;
            every_client_commits()?;
        }
        // pgbench ends as if the time of `-T` were over, and fails if a client was aborted.
        signal("-ALRM", &pgbench.0.id().to_string())?;
        assert!(end_of(&mut pgbench.0, "pgbench", SOON)?.success());
        let report = std::io::read_to_string(pgbench.0.stdout.take().context("its output")?)?;
        let rows = cluster.sql("SELECT count(*) FROM ledger WHERE address = '192.0.2.2'")?;
        assert_has(
            report,
            &format!("actually processed: {rows}\nnumber of failed transactions: 0 "),
        );
        assert_eq!(
            cluster.sql("SELECT client FROM ledger GROUP BY 1 HAVING count(*) <> max(n)")?,
            ""
        );

        assert_has(
            log_in(&other, &cluster, cluster.url())?,
            "error response during SSL exchange",
        );
        let plain = format!("{}&sslmode=disable", cluster.url());
        assert_has(log_in(&other, &cluster, &plain)?, "address 192.0.2.3 is not allowed");
        cluster.audited(serde_json::json!({"client": "192.0.2.3", "detail": "the address is not allowed"}))?;
        assert_has(log_in(&allowed, &cluster, &plain)?, "require TLS");
        Ok(())
    })
}

#[test]
fn access_follows_the_options_and_the_real_address_on_every_path() -> Result<()> {
    on_isolated_host(|host| {
        let machine = host.add_machine(2)?;
        let mut cluster = Cluster::prepare("remote", &["max_connections=20", "authentication_timeout=600"])?;
        assert_has(
            cluster.refusal(&["up", "--listen", "192.0.2.9"])?,
            "cannot listen on 192.0.2.9",
        );
        cluster.start_with(&["--listen", "*"])?;
        assert_has(cluster.borealis(&["status"])?, "allowed: nobody");
        assert_has(
            log_in(&machine, &cluster, &format!("{}&sslmode=disable", cluster.url()))?,
            "is not allowed",
        );
        assert_has(cluster.refusal(&["up", "--allow", HOST])?, "borealis down");
        cluster.sql("CREATE ROLE trusted LOGIN")?;
        cluster.borealis(&["down"])?;

        let [rules, authority] = ["pg_hba.conf", "tls/ca.crt"].map(|name| cluster.directory().join(name));
        let own_rules = format!("host all,replication all 127.0.0.0/8 trust\nhost all trusted {HOST}/32 trust\n");
        std::fs::write(&rules, &own_rules)?;
        let first_authority = std::fs::read(&authority)?;
        cluster.start_with(&["--advertise", "db.example", "--allow", "192.0.2.0/30,2001:db8::2"])?;
        assert_eq!(std::fs::read(&authority)?, first_authority);
        assert_eq!(cluster.status()?["network"]["listen"], json!(["0.0.0.0", "::"]));
        encrypted_clients_need_their_password(&machine, &cluster)?;
        cluster.borealis(&["down"])?;

        cluster.start_with(&["--require-tls", "off"])?;
        plain_clients_need_their_password(&cluster)?;
        // PostgreSQL has fewer processes than this, and none of these logins times out during the test.
        let stall = |_| knock(&cluster, ("application_name", "stalled"), b"");
        let mut stalled = (0..200).map(stall).collect::<Result<Vec<_>>>()?;
        assert_eq!(next(&mut stalled[0], b'R')?[3], ASKS_PASSWORD);
        assert_eq!(log_in(&machine, &cluster, cluster.url())?, "192.0.2.2");
        drop(stalled);

        // A backend that cannot learn the address does not fall back to the proxy's.
        cluster.configure_proxy(json!({ "hold_ms_max": 200 }))?;
        std::fs::remove_file(cluster.directory().join("run/endpoint.sock"))?;
        assert_has(
            log_in(&machine, &cluster, &format!("{}?sslmode=disable", cluster.url()))?,
            "there is no writer",
        );
        cluster.borealis(&["down"])?;

        cluster.start_with(&["--listen", "none"])?;
        assert_has(log_in(&machine, &cluster, cluster.url())?, "Connection refused");
        assert_eq!(std::fs::read_to_string(rules)?, own_rules);
        Ok(())
    })
}

fn encrypted_clients_need_their_password(machine: &Machine, cluster: &Cluster) -> Result<()> {
    cluster.borealis(&["endpoint", "add", "custom", "--except"])?;
    let (clone, status) = (cluster.borealis(&["clone", "second"])?, cluster.status()?);
    let url = |path| {
        status["endpoints"]
            .pointer(path)
            .and_then(|url| url.as_str())
            .context(path)
    };
    for url in [
        cluster.url(),
        url("/reader")?,
        url("/custom/custom")?,
        &cluster.printed_endpoint(&clone)?,
    ] {
        assert_has(url.to_owned(), "@db.example:");
        for (options, address) in [
            ("channel_binding=require", "192.0.2.2"),
            ("ssl_max_protocol_version=TLSv1.2", "192.0.2.2"),
            (&format!("hostaddr={HOST_V6}"), "2001:db8::2"),
        ] {
            assert_eq!(log_in(machine, cluster, &format!("{url}&{options}"))?, address);
            assert_has(
                log_in(machine, cluster, &format!("{url}&{options}&password=wrong"))?,
                "password authentication failed",
            );
        }
    }
    for (options, refusal) in [
        ("replication=true", "replication connection from host \"192.0.2.2\""),
        ("host=other.example", "does not match host name"),
    ] {
        assert_has(
            log_in(machine, cluster, &format!("{}&{options}", cluster.url()))?,
            refusal,
        );
    }
    cluster.borealis(&["cluster", "stop", "second"]).map(drop)
}

fn plain_clients_need_their_password(cluster: &Cluster) -> Result<()> {
    // These loopback clients fill the pool with backends that would take another login with the same startup message.
    let _trusted = (0..25).map(|_| Wire::open(cluster.url())).collect::<Result<Vec<_>>>()?;
    for option in [("application_name", "wire"), ("_pq_.borealis_returning", "on")] {
        assert_eq!(
            next(&mut knock(cluster, option, b"")?, b'R')?[3],
            ASKS_PASSWORD,
            "{option:?}"
        );
    }
    // A client that does not wait for its greeting stays relayed. It no longer counts as a login in progress.
    let mut relayed = Vec::new();
    for _ in 0..9 {
        let mut stream = knock(cluster, ("user", "trusted"), &query(ADDRESS))?;
        assert_eq!(next(&mut stream, b'R')?[3], ADMITS);
        assert!(next(&mut stream, b'D')?.ends_with(HOST.as_bytes()));
        relayed.push(stream);
    }
    Ok(())
}

#[test]
fn mariadb_requires_tls_and_matches_accounts_against_the_real_address() -> Result<()> {
    on_isolated_host(|host| {
        let (allowed, other) = (host.add_machine(2)?, host.add_machine(3)?);
        let mut cluster = Cluster::prepare("remote-mariadb", &[])?;
        cluster.set_variable("BOREALIS_MARIADB_CONNECT_TIMEOUT", "600");
        cluster.start_with(&[
            "--engine",
            "mariadb",
            "--listen",
            HOST,
            "--listen",
            HOST_V6,
            "--allow",
            "192.0.2.1,192.0.2.2,2001:db8::2",
        ])?;
        let local = |sql: &str| {
            said(
                cluster
                    .borealis_command(&["sql"])
                    .args(["--", "--skip-ssl", "-Ne", sql]),
            )
        };
        assert_eq!(
            local("CREATE USER near@'127.0.0.1', far@'192.0.2.2', far@'2001:db8::2'")?,
            ""
        );
        assert_eq!(local("CREATE USER eager; GRANT CREATE ON *.* TO eager")?, "");

        // A client without TLS runs nothing, even if it does not wait for the answer to its login.
        let packet = |number: u8, payload: &[u8]| [&[payload.len() as u8, 0, 0, number], payload].concat();
        let login = [&[1, 0x82, 0, 0, 0, 0, 0, 1, 33][..], &[0; 23], b"eager\0\0"].concat();
        for (address, created) in [(HOST, ""), ("127.0.0.1", "early")] {
            let mut stream = TcpStream::connect((address, cluster.port()))?;
            stream.set_read_timeout(Some(SOON))?;
            stream.write_all(
                &[
                    packet(1, &login),
                    packet(0, b"\x03CREATE DATABASE early"),
                    packet(0, b"\x01"),
                ]
                .concat(),
            )?;
            while let Ok(1..) = stream.read(&mut [0; 512]) {}
            assert_eq!(local("SHOW DATABASES LIKE 'early'")?, created);
        }

        // Neither stalled logins of another address nor a client's own open sessions keep it out.
        let _stalled = (0..200)
            .map(|_| TcpStream::connect((HOST, cluster.port())))
            .collect::<Result<Vec<_>, _>>()?;
        let mut idle = allowed.command("mariadb");
        idle.args([
            "--no-defaults",
            "--ssl",
            "-h",
            HOST,
            "-P",
            &cluster.port().to_string(),
            "-u",
            "far",
        ]);
        let _sessions = (0..9)
            .map(|_| idle.stdin(Stdio::piped()).spawn().map(Running))
            .collect::<Result<Vec<_>, _>>()?;
        let counts = "SELECT SUM(user = 'far'), SUM(host LIKE '192.0.2.1:%') FROM information_schema.processlist";
        cluster.wait_for(
            "9 sessions and 8 stalled logins",
            SOON,
            |_| Ok(local(counts)? == "9\t8"),
        )?;

        let log_in = |machine: &Machine, host: &str, user: &str, has_tls: bool| {
            let mut client = machine.command("mariadb");
            client.args([
                "--no-defaults",
                "-h",
                host,
                "-P",
                &cluster.port().to_string(),
                "-u",
                user,
            ]);
            match has_tls {
                true => client
                    .args(["--ssl-verify-server-cert", "--ssl-ca"])
                    .arg(cluster.directory().join("tls/ca.crt")),
                false => client.arg("--skip-ssl"),
            };
            said(client.args(["-Ne", "SELECT CURRENT_USER()"]))
        };
        assert_eq!(log_in(&allowed, HOST, "far", true)?, "far@192.0.2.2");
        assert_eq!(log_in(&allowed, HOST_V6, "far", true)?, "far@2001:db8::2");
        assert_has(
            log_in(&allowed, HOST, "near", true)?,
            "Access denied for user 'near'@'192.0.2.2'",
        );
        assert_has(log_in(&allowed, HOST, "far", false)?, "ERROR 3159 (08004)");
        cluster.audited(serde_json::json!({"client": "192.0.2.2", "detail": "remote connections require TLS"}))?;
        assert_has(
            log_in(&other, HOST, "admin", false)?,
            "address 192.0.2.3 is not allowed",
        );
        Ok(())
    })
}
