//! A real S3 server on loopback, and a relay in front of it that is slow or fails.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use object_store::{Access, Bucket, Credentials, Key, Patience, Store, Transfer, Upload};

use crate::exposition::get;
use crate::{Cluster, Ports, SOON};

/// The name of the server's one key.
pub const KEY: &str = "borealis-tests";
/// Its secret.
pub const SECRET: &str = "a/secret+of=the-tests";
/// MinIO answers a request for this path with status 200 once it is ready.
pub const MINIO_READINESS: &str = "/minio/health/cluster";

/// The server, as long as this is there.
pub struct Server {
    process: Child,
    address: String,
    /// A path, and the status of its response once the server is ready.
    readiness: (&'static str, u16),
    _ports: Option<Ports>,
}

impl Server {
    /// A server with the bucket `backups` in `folder/data`: MinIO if it is installed, or else `s3s-fs`.
    pub fn start(folder: &Path) -> Result<Server> {
        if Command::new(program("minio")).arg("--version").output().is_ok() {
            return Server::start_minio(folder);
        }
        let (ports, mut command) = (Ports::take(), Command::new(program("s3s-fs")));
        command.args(["--host", "127.0.0.1", "--port", &ports.endpoint().to_string()]);
        command.args(["--access-key", KEY, "--secret-key", SECRET]);
        Server::spawn(command, folder, loopback(&ports), Some(ports), ("/backups", 403))
            .context("start s3s-fs: `make dependencies` installs it")
    }

    /// The same with MinIO. Benchmarks need it, because `s3s-fs` is built without optimisation.
    pub fn start_minio(folder: &Path) -> Result<Server> {
        let ports = Ports::take();
        Server::spawn_minio(folder, loopback(&ports), Some(ports))
    }

    /// MinIO at an address of a private network. The caller waits until it answers [`MINIO_READINESS`].
    pub fn start_minio_at(folder: &Path, address: SocketAddr) -> Result<Server> {
        Server::spawn_minio(folder, address, None)
    }

    fn spawn_minio(folder: &Path, address: SocketAddr, ports: Option<Ports>) -> Result<Server> {
        let mut command = Command::new(program("minio"));
        command
            .args(["server", "--quiet", "--address", &address.to_string()])
            .env("HOME", folder)
            .envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)])
            .envs([
                ("MINIO_UPDATE", "off"),
                ("MINIO_BROWSER", "off"),
                ("MINIO_CALLHOME_ENABLE", "off"),
            ]);
        Server::spawn(command, folder, address, ports, (MINIO_READINESS, 200)).context("start minio: put it on PATH")
    }

    fn spawn(
        mut command: Command,
        folder: &Path,
        address: SocketAddr,
        ports: Option<Ports>,
        readiness: (&'static str, u16),
    ) -> Result<Server> {
        std::fs::create_dir_all(folder.join("data/backups"))?;
        Ok(Server {
            process: command.arg(folder.join("data")).stdout(Stdio::null()).spawn()?,
            address: address.to_string(),
            readiness,
            _ports: ports,
        })
    }

    /// Until it answers.
    pub fn wait_until_ready(&self, cluster: &Cluster) -> Result<()> {
        let (path, status) = self.readiness;
        let is_ready = |_: &Cluster| Ok(get(&self.address, path)?.0 == status);
        cluster.wait_for("the server", SOON, is_ready).map(drop)
    }

    /// Its endpoint, without a relay.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Creates or replaces a file in the bucket.
    pub fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        let transfer = Transfer::new("backups", &self.access(), Patience::DAEMON, &|| false)?;
        let mut upload = Upload::new(&transfer, Key::new(name).map_err(anyhow::Error::msg)?);
        upload.write(content)?;
        Ok(upload.complete()?)
    }

    /// A file in the bucket, if it exists.
    pub fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        Ok(Bucket::new("backups", "", &self.access())?.get(name)?.map(Vec::from))
    }

    fn access(&self) -> Access {
        let (key, secret) = (KEY.to_owned(), SECRET.to_owned());
        Access {
            endpoint: Some(self.url()),
            credentials: Some(Credentials {
                key,
                secret,
                token: None,
            }),
            ..Access::default()
        }
    }
}

fn loopback(ports: &Ports) -> SocketAddr {
    ([127, 0, 0, 1], ports.endpoint()).into()
}

/// The program that `cargo xtask` has installed, or else the one on `PATH`.
pub(crate) fn program(name: &str) -> PathBuf {
    let installed = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../target/test-tools/bin")
        .join(name);
    if installed.exists() { installed } else { name.into() }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("end the S3 server: {error}");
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
    /// A listing waits while this is locked.
    listings: Arc<Mutex<()>>,
    /// The first lines of the requests that it has failed.
    faults: Arc<Mutex<Vec<String>>>,
    /// Those of the requests that the server has carried out.
    passed: Arc<Mutex<Vec<String>>>,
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

    /// No listing is answered until the guard is dropped.
    pub fn stall_listings(&self) -> MutexGuard<'_, ()> {
        self.listings.lock().expect("nobody panics with it")
    }

    /// Whether it fails from now on.
    pub fn set_rough(&self, is_rough: bool) {
        self.is_rough.store(is_rough, Ordering::Relaxed);
    }

    /// How many requests it has failed.
    pub fn faults_count(&self) -> usize {
        self.faults.lock().expect("nobody panics with it").len()
    }

    /// Whether the server has carried out a request whose first line has this beginning.
    pub fn has_passed(&self, beginning: &str) -> bool {
        let passed = self.passed.lock().expect("nobody panics with it");
        passed.iter().any(|line| line.starts_with(beginning))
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
        if line.contains("list-type=") {
            drop(self.listings.lock());
        }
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
        faults.extend(fault.map(|_| line.clone()));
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
        if answer.starts_with(b"HTTP/1.1 2") {
            self.passed.lock().expect("nobody panics with it").push(line);
        }
        match fault {
            Some(1) => answer.clear(),
            Some(_) => answer.truncate(answer.len() / 2),
            None => {}
        }
        client.write_all(&answer)?;
        Ok(client.shutdown(Shutdown::Write)?)
    }
}

/// Hides the developer's AWS and proxy variables from a command.
pub fn isolate(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os() {
        let uppercase = name.to_string_lossy().to_uppercase();
        if uppercase.starts_with("AWS_") || uppercase.ends_with("_PROXY") {
            command.env_remove(name);
        }
    }
    command
}

/// A command with credentials, and with nothing that the environment may say of another server.
pub fn command(cluster: &Cluster, arguments: &[&str], (endpoint, secret): (&str, &str)) -> Command {
    let mut command =
        cluster.borealis_command(&[arguments, &["--endpoint", endpoint, "--region", "us-east-1"]].concat());
    isolate(&mut command);
    command.envs([("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", secret)]);
    command
}

/// `borealis bucket add` with an endpoint and a secret key.
pub fn register(cluster: &Cluster, arguments: &[&str], server: (&str, &str)) -> Result<()> {
    let output = command(cluster, &[&["bucket", "add"], arguments].concat(), server).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
