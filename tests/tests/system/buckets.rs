//! Backups and snapshots in the bucket of a real S3 server, MinIO, which each test starts on loopback, behind a relay that fails.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use system_tests::exposition::get;
use system_tests::{Cluster, Ports, SOON};

use crate::backups::{Shelf, change, check, check_restore, endpoint, refused, with_table};

const KEY: &str = "borealis-tests";
const SECRET: &str = "a/secret+of=the-tests";

/// The server, as long as this is there.
struct Server {
    process: Child,
    address: String,
    _ports: Ports,
}

impl Server {
    /// With the bucket `backups`, which is a folder to it.
    fn start(folder: &Path) -> Result<Server> {
        let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/s3-server/bin/minio");
        let program = if installed.exists() {
            installed
        } else {
            PathBuf::from("minio")
        };
        std::fs::create_dir_all(folder.join("data/backups"))?;
        let ports = Ports::take();
        let address = format!("127.0.0.1:{}", ports.endpoint());
        let process = Command::new(program)
            .args(["server", "--quiet", "--address", &address])
            .arg(folder.join("data"))
            .env("HOME", folder)
            .envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)])
            .envs([
                ("MINIO_UPDATE", "off"),
                ("MINIO_BROWSER", "off"),
                ("MINIO_CALLHOME_ENABLE", "off"),
            ])
            .stdout(Stdio::null())
            .spawn()
            .context("start minio: `make dependencies` installs it")?;
        Ok(Server {
            process,
            address,
            _ports: ports,
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("end minio: {error}");
        }
    }
}

/// Passes one request a connection on. While it is rough, every third is refused, or its answer is lost or cut.
#[derive(Clone, Default)]
struct Relay {
    is_rough: Arc<AtomicBool>,
    /// The first lines of the requests that it has failed.
    faults: Arc<Mutex<Vec<String>>>,
}

impl Relay {
    /// Its URL.
    fn start(&self, server: &Server) -> Result<String> {
        let (listener, relay, server) = (TcpListener::bind("127.0.0.1:0")?, self.clone(), server.address.clone());
        let url = format!("http://{}", listener.local_addr()?);
        std::thread::spawn(move || {
            for (number, client) in listener.incoming().enumerate() {
                if let Err(error) = client
                    .map_err(Into::into)
                    .and_then(|client| relay.pass(client, &server, number))
                {
                    eprintln!("relay: {error:#}");
                }
            }
        });
        Ok(url)
    }

    fn pass(&self, mut client: TcpStream, server: &str, number: usize) -> Result<()> {
        let (mut reader, mut head) = (BufReader::new(client.try_clone()?), String::new());
        while !head.ends_with("\r\n\r\n") {
            ensure!(0 < reader.read_line(&mut head)?, "the request ends early");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap_or("0").parse()?];
        reader.read_exact(&mut body)?;
        let line = head.lines().next().unwrap_or_default().to_owned();
        let mut faults = self.faults.lock().expect("nobody panics with it");
        // Twice at most for one request: by chance it could meet more faults than a client makes attempts.
        let is_due = number.is_multiple_of(3) && faults.iter().filter(|one| **one == line).count() < 2;
        let fault = (is_due && self.is_rough.load(Ordering::Relaxed)).then_some(number / 3 % 3);
        faults.extend(fault.map(|_| line));
        drop(faults);
        if fault == Some(0) {
            return Ok(client.write_all(b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")?);
        }
        let (mut server, mut answer) = (TcpStream::connect(server)?, Vec::new());
        server.write_all(head.replacen("\r\n", "\r\nconnection: close\r\n", 1).as_bytes())?;
        server.write_all(&body)?;
        server.read_to_end(&mut answer)?;
        match fault {
            Some(1) => answer.clear(),
            Some(_) => answer.truncate(answer.len() / 2),
            None => {}
        }
        client.write_all(&answer)?;
        Ok(client.shutdown(Shutdown::Write)?)
    }
}

/// A command with credentials, and with nothing that the environment may say of another server.
fn command(cluster: &Cluster, arguments: &[&str], (endpoint, secret): (&str, &str)) -> Command {
    let mut command =
        cluster.borealis_command(&[arguments, &["--endpoint", endpoint, "--region", "us-east-1"]].concat());
    command.env_remove("AWS_SESSION_TOKEN");
    command.envs([("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", secret)]);
    command
}

fn succeeds(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn a_bucket_that_fails_takes_a_backup_and_gives_snapshots_to_others() -> Result<()> {
    let (shelf, cluster, relay) = (Shelf::new("bucket")?, with_table("bucket", "0")?, Relay::default());
    let server = Server::start(&shelf.path("server"))?;
    let (url, to) = (relay.start(&server)?, ["backup", "to", "s3://backups/shop"]);
    cluster.wait_for("the server", SOON, |_| {
        Ok(get(&url["http://".len()..], "/minio/health/cluster")?.0 == 200)
    })?;
    let said = refused(
        &mut command(&cluster, &to, (&url, "a wrong secret")),
        "403 SignatureDoesNotMatch",
    )?;
    ensure!(!said.contains("a wrong secret") && !said.contains(KEY), "{said}");
    refused(
        &mut command(&cluster, &["backup", "to", "s3://nothing/shop"], (&url, SECRET)),
        "NoSuchBucket",
    )?;
    ensure!(cluster.borealis(&["backup"])?.starts_with("none"));
    succeeds(&mut command(&cluster, &to, (&url, SECRET)))?;

    relay.is_rough.store(true, Ordering::Relaxed);
    cluster.borealis(&["backup", "now"])?;
    let kept = change(&cluster, 5_000)?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    refused(
        &mut cluster.borealis_command(&["snapshot", "create", "kept"]),
        "already",
    )?;
    let later = change(&cluster, 5_000)?;
    change(&cluster, 10)?;
    check_restore(&cluster, &["--at", &later.at], &later)?;
    succeeds(&mut command(
        &cluster,
        &["snapshot", "copy", "kept", "--to", "s3://backups/vault"],
        (&url, SECRET),
    ))?;
    ensure!(9 < relay.faults.lock().expect("nobody panics with it").len());
    relay.is_rough.store(false, Ordering::Relaxed);

    let from_vault = ["restore", "copy", "--from", "s3://backups/vault", "--snapshot", "kept"];
    check(
        endpoint(&succeeds(&mut command(&cluster, &from_vault, (&url, SECRET)))?)?,
        &kept,
    )?;
    let with_link = |name: &str, time: &str| -> Result<Command> {
        std::fs::write(
            shelf.path(name),
            cluster.borealis(&["snapshot", "share", "kept", "--for", time])?,
        )?;
        let mut command = cluster.borealis_command(&["restore", name, "--from", "-"]);
        command.stdin(std::fs::File::open(shelf.path(name))?);
        Ok(command)
    };
    let mut late = with_link("late", "1s")?;
    check(endpoint(&succeeds(&mut with_link("gift", "1h")?)?)?, &kept)?;
    let link = std::fs::read_to_string(shelf.path("late"))?;
    let (address, path) = link.trim()["http://".len()..].split_once('/').context("a URL")?;
    cluster.wait_for("the link to end", SOON, |_| {
        Ok(get(address, &format!("/{path}"))?.0 == 403)
    })?;
    ensure!(!refused(&mut late, "403")?.contains("Signature="));

    ensure!(cluster.borealis(&["snapshot", "list"])?.contains("kept"));
    ensure!(cluster.borealis(&["backup", "verify"])?.contains("1 of 1 are whole"));
    let search = Command::new("grep")
        .args(["-rlF", SECRET])
        .arg(cluster.directory())
        .output()?;
    let file = cluster.directory().join("secrets/backup.json");
    assert_eq!(String::from_utf8(search.stdout)?.trim(), file.display().to_string());
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&file.metadata()?) & 0o777, 0o600);
    ensure!(!cluster.borealis(&["status", "--json"])?.contains(SECRET));
    Ok(())
}
