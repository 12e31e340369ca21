//! `ssl = on`: clients get PostgreSQL's own encryption through the cluster endpoint, and are kept and share backends like others.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};
use harness::wire::{Wire, encrypted, message, query};
use harness::{Cluster, Lines, SOON};
use serde_json::json;

use crate::sessions::kept_clients::{ONE, SETUP, all_answers, furnished, proxy_says};

/// A certificate for `localhost` with its key, for PostgreSQL's own user. PostgreSQL's package brings `openssl` along.
fn certificate(cluster: &Cluster) -> Result<(PathBuf, PathBuf)> {
    let folder = cluster.directory().with_file_name("certificate");
    std::fs::create_dir(&folder)?;
    let (certificate, key) = (folder.join("server.crt"), folder.join("server.key"));
    let made = Command::new("openssl")
        .args(["req", "-new", "-x509", "-days", "2", "-nodes", "-subj", "/CN=localhost"])
        .args(["-addext", "subjectAltName=DNS:localhost"])
        .arg("-out")
        .arg(&certificate)
        .arg("-keyout")
        .arg(&key)
        .output()?;
    ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let owner = std::fs::metadata(cluster.directory().join("instances"))?;
    let owner = std::os::unix::fs::MetadataExt::uid(&owner);
    std::os::unix::fs::chown(&key, Some(owner), None)?;
    Ok((certificate, key))
}

/// `psql` as somebody who knows the server by the name in its certificate.
fn psql(cluster: &Cluster, mode: &str, statement: &str) -> Result<Output> {
    let certificate = cluster.directory().with_file_name("certificate/server.crt");
    let mut psql = cluster.client_command("psql");
    psql.env("PGHOST", "localhost")
        .env("PGHOSTADDR", "127.0.0.1")
        .env("PGSSLMODE", mode)
        .env("PGSSLROOTCERT", certificate)
        .args(["-XqAtc", statement]);
    Ok(psql.output()?)
}

fn answer(cluster: &Cluster, mode: &str, statement: &str) -> Result<String> {
    let output = psql(cluster, mode, statement)?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "sslmode={mode}: {said}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

const ENCRYPTED: &str = "SELECT ssl, version FROM pg_stat_ssl WHERE pid = pg_backend_pid()";

#[test]
fn clients_that_ask_for_encryption_get_postgresqls_own() -> Result<()> {
    let cluster = Cluster::up("encryption", &[])?;
    let by_default = answer(&cluster, "require", ENCRYPTED)?;
    ensure!(by_default.starts_with("t|TLS"), "{by_default}");
    let (certificate, key) = certificate(&cluster)?;
    cluster.script(&format!(
        "ALTER SYSTEM SET ssl_cert_file = '{}'; ALTER SYSTEM SET ssl_key_file = '{}';
         SELECT pg_reload_conf();",
        certificate.display(),
        key.display()
    ))?;
    cluster.wait_for("PostgreSQL to encrypt", SOON, |cluster| {
        Ok(psql(cluster, "verify-full", "SELECT 1")?.status.success())
    })?;
    for mode in ["prefer", "require", "verify-ca", "verify-full"] {
        let got = answer(&cluster, mode, ENCRYPTED)?;
        ensure!(got.starts_with("t|TLS"), "sslmode={mode}: {got}");
    }
    ensure!(answer(&cluster, "disable", ENCRYPTED)? == "f|", "nobody is forced");
    // The password is bound to this very encryption, so nobody has looked into it on the way.
    let mut bound = cluster.client_command("psql");
    let bound = bound
        .env("PGSSLMODE", "require")
        .env("PGCHANNELBINDING", "require")
        .args(["-XqAtc", "SELECT 'bound'"])
        .output()?;
    ensure!(bound.stdout == b"bound\n", "{bound:?}");
    // It is the backend's, which has the client's socket: the port that it is bound to is the endpoint's.
    let port = answer(&cluster, "require", "SELECT inet_server_port()")?;
    ensure!(port == cluster.port().to_string(), "it goes through the proxy");

    much_passes_whole(&cluster)?;
    a_query_is_cancelled(&cluster)?;

    // Who comes while there is no writer is held, and asks nobody but the next one.
    let epoch = cluster.epoch()?;
    cluster.borealis(&["kill", "writer"])?;
    ensure!(answer(&cluster, "verify-full", ENCRYPTED)?.starts_with("t|TLS"));
    ensure!(epoch < cluster.epoch()?);
    cluster.borealis(&["failover"])?;
    ensure!(answer(&cluster, "verify-full", ENCRYPTED)?.starts_with("t|TLS"));

    cluster.script("ALTER SYSTEM SET ssl = off; SELECT pg_reload_conf();")?;
    cluster.wait_for("PostgreSQL to encrypt no more", SOON, |cluster| {
        Ok(!psql(cluster, "require", "SELECT 1")?.status.success())
    })?;
    ensure!(answer(&cluster, "prefer", ENCRYPTED)? == "f|");
    Ok(())
}

/// Bytes that were on their way when the backend took the client over would be missing, and end the encryption.
fn much_passes_whole(cluster: &Cluster) -> Result<()> {
    cluster.sql("CREATE TABLE t (n int, what text)")?;
    let rows: String = (0..20_000).map(|n| format!("{n}\t{}\n", "z".repeat(1000))).collect();
    let encrypted = |statement: &str| {
        let mut psql = cluster.client_command("psql");
        psql.env("PGSSLMODE", "require").args(["-XqAtc", statement]);
        psql
    };
    let mut copying = encrypted("COPY t FROM STDIN").stdin(Stdio::piped()).spawn()?;
    copying.stdin.take().context("its input")?.write_all(rows.as_bytes())?;
    ensure!(copying.wait()?.success(), "COPY failed");
    let back = encrypted("COPY (TABLE t ORDER BY n) TO STDOUT").output()?;
    ensure!(
        back.stdout == rows.as_bytes(),
        "{} bytes came back of {}",
        back.stdout.len(),
        rows.len()
    );
    Ok(())
}

fn a_query_is_cancelled(cluster: &Cluster) -> Result<()> {
    let mut psql = cluster.client_command("psql");
    psql.env("PGSSLMODE", "require").env("PGAPPNAME", "sleeper");
    let sleeping = psql
        .args(["-XqAtc", "SELECT pg_sleep(600)"])
        .stderr(Stdio::piped())
        .spawn()?;
    let asleep = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'sleeper' AND wait_event = 'PgSleep'";
    cluster.wait_for("it to sleep", SOON, |cluster| Ok(cluster.sql(asleep)? == "1"))?;
    let pid = rustix::process::Pid::from_child(&sleeping);
    rustix::process::kill_process(pid, rustix::process::Signal::INT)?;
    let output = sleeping.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(said.contains("canceling statement due to user request"), "{said}");
    Ok(())
}

/// What a program says on both outputs.
pub(super) fn said(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?
        .trim()
        .to_owned())
}

/// Has the cluster's authority sign a new key for this name, for so many days. Gives certificate and key.
fn signed(cluster: &Cluster, name: &str, days: &str) -> Result<(PathBuf, PathBuf)> {
    let path = |ending| cluster.directory().with_file_name(format!("{name}.{ending}"));
    let script = format!(
        "set -o pipefail; openssl req -new -newkey ed25519 -nodes -subj /CN={name} -keyout \"$1\" |
         openssl x509 -req -CA ca.crt -CAkey ca.key -set_serial 7 -days {days} -out \"$2\""
    );
    let mut making = Command::new("bash");
    making.args(["-c", &script, "bash"]).args([path("key"), path("crt")]);
    let made = making.current_dir(cluster.directory().join("tls")).output()?;
    ensure!(made.status.success(), "{made:?}");
    Ok((path("crt"), path("key")))
}

/// `psql` as somebody who trusts the cluster's authority alone, and runs these statements.
fn trusting(cluster: &Cluster, statements: &[&str]) -> Command {
    let mut psql = cluster.client_command("psql");
    psql.env("PGSSLMODE", "verify-full")
        .env("PGSSLROOTCERT", cluster.directory().join("tls/ca.crt"))
        .arg("-XqAt")
        .args(statements.iter().flat_map(|statement| ["-c", statement]));
    psql
}

#[test]
fn a_client_with_tls_keeps_its_session_and_what_postgresql_shows_of_it() -> Result<()> {
    const SHOWN: &str = "SELECT ssl, version, cipher, bits, client_dn, client_serial, ssl_client_dn(), ssl_version()
        FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let mut cluster = Cluster::prepare("kept-encrypted", &["shared_buffers=16MB", "ssl=on"])?;
    let up = cluster.borealis(&["up", "--port", &cluster.port().to_string()])?;
    cluster.connect()?;
    let folder = cluster.directory().join("tls");
    assert!(up.contains(&folder.join("ca.crt").display().to_string()), "{up}");
    for key in ["ca.key", "server.key"] {
        assert_eq!(folder.join(key).metadata()?.permissions().mode() & 0o777, 0o600);
    }
    for host in ["localhost", "127.0.0.1"] {
        let mut psql = trusting(&cluster, &[ENCRYPTED]);
        psql.env("PGHOST", host).env("PGCHANNELBINDING", "require");
        assert_eq!(said(&mut psql)?, "t|TLSv1.3");
    }
    // libpq has no option for the cipher suite, but its OpenSSL has.
    for suite in ["TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256"] {
        let settings = cluster.directory().with_file_name("openssl.conf");
        let sections = "openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]";
        std::fs::write(&settings, format!("{sections}\nCiphersuites = {suite}\n"))?;
        let mut psql = trusting(
            &cluster,
            &["SELECT cipher FROM pg_stat_ssl WHERE pid = pg_backend_pid()"],
        );
        assert_eq!(said(psql.env("OPENSSL_CONF", settings))?, suite);
    }
    cluster.sql(SETUP)?;
    let url = encrypted(cluster.url(), cluster.directory());
    let (mut wire, mut tied, leaving) = (furnished(&url)?, Wire::open(&url)?, Wire::open(&url)?);
    tied.sql("LISTEN news")?;
    let before = all_answers(&mut wire)?;
    for order in [&["kill", "writer"][..], &["failover"]] {
        wire.update_keys()?;
        assert_eq!(all_answers(&mut wire)?, before);
        cluster
            .readers()?
            .iter()
            .try_for_each(|reader| cluster.available(reader, "reader").map(drop))?;
        cluster.replace_writer(order)?;
        assert_eq!(all_answers(&mut wire)?, before, "after {order:?}");
    }
    let told = "E 57P01 borealis: the server has ended, and this session cannot move: it listened for notifications";
    assert_eq!(tied.answer()?, format!("{told}, closed"));
    drop(leaving);
    cluster.borealis(&["kill", "proxy"])?;
    cluster.wait_for("the proxy", SOON, |cluster| Ok(cluster.sql("SELECT 1").is_ok()))?;
    proxy_says(&cluster, "proxy_connections_open", 1.0)?;

    // A client's certificate lets it in, and no line would let its next backend in without TLS.
    cluster.script(&format!(
        "CREATE EXTENSION sslinfo; CREATE ROLE holder LOGIN; ALTER SYSTEM SET ssl_ca_file = '{}';",
        folder.join("ca.crt").display()
    ))?;
    let rules = "hostssl all holder all cert\nhostssl all all all scram-sha-256\nhostnossl all all all reject\n";
    std::fs::write(cluster.directory().join("pg_hba.conf"), rules)?;
    cluster.kill_writer()?;
    assert_eq!(all_answers(&mut wire)?, before);
    let plain = said(trusting(&cluster, &["SELECT 1"]).env("PGSSLMODE", "disable"))?;
    assert!(plain.contains("pg_hba.conf rejects connection"), "{plain}");
    let (certificate, key) = signed(&cluster, "holder", "2")?;
    let mut psql = trusting(&cluster, &[]);
    psql.env("PGUSER", "holder")
        .env("PGSSLCERT", certificate)
        .env("PGSSLKEY", key);
    let mut holder = psql.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (mut input, output) = holder.stdin.take().zip(holder.stdout.take()).context("its pipes")?;
    let lines = Lines::of(output);
    let mut show = || {
        writeln!(input, "{SHOWN};")?;
        lines.wait_for("its answer", SOON, |_| true)
    };
    let shown = "t|TLSv1.3|TLS_AES_256_GCM_SHA384|256|/CN=holder|7|/CN=holder|TLSv1.3";
    assert_eq!(show()?, shown);
    cluster.kill_writer()?;
    assert_eq!(show()?, shown);
    drop(input);
    assert!(holder.wait()?.success());

    wire.sql("RESET ROLE")?;
    let terminated = "T, E 57P01 terminating connection due to administrator command, closed";
    assert_eq!(
        wire.sql("SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(600)")?,
        terminated
    );
    Ok(())
}

#[test]
fn clients_with_tls_take_turns_and_wait_within_the_limits() -> Result<()> {
    let cluster = Cluster::up("shared-encrypted", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql(SETUP)?;
    cluster.configure_proxy(json!({ "role_backends_max": 1, "idle_ms_max": 600_000, "wait_ms_max": 5000 }))?;
    let url = encrypted(cluster.url(), cluster.directory());
    let (mut rich, mut other, mut plain) = (furnished(&url)?, Wire::open(&url)?, Wire::open(cluster.url())?);
    other.sql("SELECT show_limit()")?;
    plain.sql("SELECT show_limit()")?;
    let shown = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let alone = all_answers(&mut rich)?;
    assert_eq!(plain.sql(shown)?, "T, D f, C SELECT 1, Z I");
    assert_eq!(other.sql(shown)?, "T, D t, C SELECT 1, Z I");
    let pid = other.sql("SELECT pg_backend_pid()")?;
    assert_eq!(all_answers(&mut rich)?, alone);
    assert_eq!(other.sql("SELECT pg_backend_pid()")?, pid, "both have had one backend");

    // Only the endpoint knows where the client of an encrypted request to cancel is by now.
    rich.send(&query(
        "DO $$ BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END $$",
    ))?;
    assert_eq!(rich.hear()?, "N 00000");
    let leaving = Wire::knock(&url, b"")?;
    proxy_says(&cluster, "proxy_connections_waiting", 1.0)?;
    drop(leaving);
    proxy_says(&cluster, "proxy_connections_open", 3.0)?;
    let refused = Wire::knock(&url, b"")?.hear()?;
    assert!(
        refused.starts_with("E 53300 borealis: no backend was free for 5s"),
        "{refused}"
    );
    rich.cancel()?;
    assert_eq!(rich.answer()?, "E 57014, Z I");

    // A goodbye needs no backend.
    rich.sql("BEGIN")?;
    other.send(&message(b'X', b""))?;
    assert_eq!(other.hear()?, "closed");
    proxy_says(&cluster, "proxy_connections_open", 2.0)?;
    proxy_says(&cluster, "proxy_connections_refused_total", 1.0)?;
    rich.send_unencrypted(&query("COMMIT"))?;
    let alert = rich.hear().expect_err("the connection ends with an alert");
    assert_eq!(alert.to_string(), "received fatal alert: UnexpectedMessage");
    assert_eq!(plain.sql("SELECT 1")?, ONE);
    Ok(())
}

#[test]
fn old_protocols_expired_certificates_and_bad_key_files_are_refused_with_their_reason() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let mut cluster = Cluster::up("keys", &["shared_buffers=16MB", "ssl=on"])?;
    let older = |version: &str| {
        let mut psql = trusting(&cluster, &[ENCRYPTED]);
        said(
            psql.env("PGSSLMINPROTOCOLVERSION", version)
                .env("PGSSLMAXPROTOCOLVERSION", version),
        )
    };
    assert_eq!(older("TLSv1.2")?, "t|TLSv1.2");
    let mut oldest = Command::new("openssl");
    oldest.args([
        "s_client",
        "-starttls",
        "postgres",
        "-tls1_1",
        "-cipher",
        "DEFAULT@SECLEVEL=0",
        "-connect",
    ]);
    let refused = said(oldest.arg(format!("127.0.0.1:{}", cluster.port())).stdin(Stdio::null()))?;
    assert!(refused.contains("alert protocol version"), "{refused}");

    let (certificate, key) = signed(&cluster, "localhost", "-1")?;
    let folder = cluster.directory().join("tls");
    let replace = |from: &Path, name| std::fs::write(folder.join(name), std::fs::read(from)?);
    replace(&certificate, "server.crt")?;
    replace(&key, "server.key")?;
    cluster.sql("SELECT pg_reload_conf()")?;
    cluster.wait_for("the expired certificate", SOON, |cluster| {
        Ok(said(&mut trusting(cluster, &["SELECT 1"]))?.contains("certificate verify failed"))
    })?;
    assert_eq!(
        said(trusting(&cluster, &["SELECT 1"]).env("PGSSLMODE", "disable"))?,
        "1"
    );

    cluster.borealis(&["down"])?;
    let (path, away) = (folder.join("server.key"), folder.join("away"));
    let is_refused = |cluster: &Cluster, reason: &str| {
        let told = said(&mut cluster.borealis_command(&["up"]))?;
        ensure!(told.contains(reason) && told.contains("tls/server.key"), "{told}");
        Ok(())
    };
    std::fs::rename(&path, &away)?;
    is_refused(&cluster, "No such file or directory")?;
    std::fs::write(&away, "")?;
    std::fs::rename(&away, &path)?;
    is_refused(&cluster, "could not load private key file")?;
    replace(&key, "server.key")?;
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o644))?;
    is_refused(&cluster, "has group or world access")?;

    cluster.borealis(&["down"])?;
    std::fs::remove_dir_all(&folder)?;
    cluster.start()?;
    assert_eq!(said(&mut trusting(&cluster, &[ENCRYPTED]))?, "t|TLSv1.3");
    cluster.borealis(&["clone", "second"])?;
    let status: serde_json::Value =
        serde_json::from_str(&cluster.borealis(&["status", "--json", "--cluster", "second"])?)?;
    let url = status["endpoints"]["cluster"]
        .as_str()
        .context("the clone's endpoint")?;
    let mut wire = Wire::open(&encrypted(url, cluster.directory()))?;
    assert_eq!(wire.sql("SELECT 1")?, ONE, "a clone has the same authority");
    Ok(())
}

#[test]
fn more_clients_log_in_at_once_than_postgresql_has_processes() -> Result<()> {
    let cluster = Cluster::up(
        "encrypted-crowd",
        &["shared_buffers=16MB", "ssl=on", "max_connections=20"],
    )?;
    let url = encrypted(cluster.url(), cluster.directory());
    let log_in = || Wire::open(&url).and_then(|mut wire| Ok((wire.sql("SELECT 1")?, wire)));
    let crowd = std::thread::scope(|scope| {
        let all: Vec<_> = (0..200).map(|_| scope.spawn(log_in)).collect();
        let joined = all.into_iter().map(|one| one.join().expect("it does not panic"));
        joined.collect::<Result<Vec<_>>>()
    })?;
    assert!(crowd.iter().all(|(answer, _)| answer == ONE));
    Ok(())
}
