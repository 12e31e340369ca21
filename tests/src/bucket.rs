//! A real S3 server, MinIO, on loopback, and a relay in front of it that is slow or fails.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::exposition::get;
use crate::{Cluster, Ports, SOON};

/// The name of the server's one key.
pub const KEY: &str = "borealis-tests";
/// Its secret.
pub const SECRET: &str = "a/secret+of=the-tests";

/// The server, as long as this is there.
pub struct Server {
    process: Child,
    address: String,
    _ports: Ports,
}

impl Server {
    /// With the bucket `backups`, which is a folder to it.
    pub fn start(folder: &Path) -> Result<Server> {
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

    /// Until it answers.
    pub fn wait_until_ready(&self, cluster: &Cluster) -> Result<()> {
        let is_ready = |_: &Cluster| Ok(get(&self.address, "/minio/health/cluster")?.0 == 200);
        cluster.wait_for("the server", SOON, is_ready).map(drop)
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
pub struct Relay {
    /// What each request takes longer.
    delay: Arc<Mutex<Duration>>,
    is_rough: Arc<AtomicBool>,
    refuses_deletes: Arc<AtomicBool>,
    /// The first lines of the requests that it has failed.
    faults: Arc<Mutex<Vec<String>>>,
}

impl Relay {
    /// One that is as far away as a real store.
    pub fn with_delay(delay: Duration) -> Relay {
        let relay = Relay::default();
        relay.set_delay(delay);
        relay
    }

    /// What each request takes longer from now on.
    pub fn set_delay(&self, delay: Duration) {
        *self.delay.lock().expect("nobody panics with it") = delay;
    }

    /// Whether it answers from now on as a store does to a key without the right to delete.
    pub fn set_refusing_deletes(&self, refuses: bool) {
        self.refuses_deletes.store(refuses, Ordering::Relaxed);
    }

    /// Whether it fails from now on.
    pub fn set_rough(&self, is_rough: bool) {
        self.is_rough.store(is_rough, Ordering::Relaxed);
    }

    /// How many requests it has failed.
    pub fn faults_count(&self) -> usize {
        self.faults.lock().expect("nobody panics with it").len()
    }

    /// Its URL.
    pub fn start(&self, server: &Server) -> Result<String> {
        let (listener, relay, server) = (TcpListener::bind("127.0.0.1:0")?, self.clone(), server.address.clone());
        let url = format!("http://{}", listener.local_addr()?);
        std::thread::spawn(move || {
            for (number, client) in listener.incoming().enumerate() {
                let (relay, server) = (relay.clone(), server.clone());
                std::thread::spawn(move || {
                    let passed = client.map_err(Into::into);
                    if let Err(error) = passed.and_then(|client| relay.pass(client, &server, number)) {
                        eprintln!("relay: {error:#}");
                    }
                });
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
        if line.starts_with("DELETE ") && self.refuses_deletes.load(Ordering::Relaxed) {
            let body = "<Error><Code>AccessDenied</Code></Error>";
            let head = format!(
                "HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: {}",
                body.len()
            );
            return Ok(write!(client, "{head}\r\n\r\n{body}")?);
        }
        let mut faults = self.faults.lock().expect("nobody panics with it");
        // Twice at most for one request: by chance it could meet more faults than a client makes attempts.
        let is_due = number.is_multiple_of(3) && faults.iter().filter(|one| **one == line).count() < 2;
        let fault = (is_due && self.is_rough.load(Ordering::Relaxed)).then_some(number / 3 % 3);
        faults.extend(fault.map(|_| line));
        drop(faults);
        let delay = *self.delay.lock().expect("nobody panics with it");
        std::thread::sleep(delay);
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
pub fn command(cluster: &Cluster, arguments: &[&str], (endpoint, secret): (&str, &str)) -> Command {
    let mut command =
        cluster.borealis_command(&[arguments, &["--endpoint", endpoint, "--region", "us-east-1"]].concat());
    command.env_remove("AWS_SESSION_TOKEN");
    command.envs([("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", secret)]);
    command
}
