//! Whoever has the port of a process that is down learns nothing from those who call it.

use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, storage_node};
use serde_json::Value;

/// How long a caller may take to say something.
const PATIENCE: Duration = Duration::from_millis(300);

/// Somebody who took a port, and what each caller said.
struct UnknownListener {
    heard: Arc<Mutex<Vec<Vec<u8>>>>,
    ending: Arc<AtomicBool>,
    listening: Option<JoinHandle<()>>,
}

impl UnknownListener {
    fn at(address: SocketAddr) -> Result<UnknownListener> {
        let listener = TcpListener::bind(address).with_context(|| format!("{address} is free"))?;
        listener.set_nonblocking(true)?;
        let (heard, ending) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
        let listening = std::thread::spawn({
            let (heard, ending) = (heard.clone(), ending.clone());
            move || {
                while !ending.load(Ordering::Relaxed) {
                    match listener.accept() {
                        Ok((mut stream, _)) => {
                            let mut said = Vec::new();
                            stream.set_nonblocking(false).expect("a socket");
                            stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
                            // Until the caller goes, or waits for an answer.
                            let _ = stream.read_to_end(&mut said);
                            heard.lock().expect("no panic").push(said);
                        }
                        Err(error) if error.kind() == ErrorKind::WouldBlock => {
                            std::thread::sleep(Duration::from_millis(1));
                        }
                        Err(error) => panic!("{error}"),
                    }
                }
            }
        });
        Ok(UnknownListener {
            heard,
            ending,
            listening: Some(listening),
        })
    }

    fn heard(&self) -> Vec<Vec<u8>> {
        self.heard.lock().expect("no panic").clone()
    }
}

impl Drop for UnknownListener {
    fn drop(&mut self) {
        self.ending.store(true, Ordering::Relaxed);
        let ended = self.listening.take().map(JoinHandle::join);
        assert!(matches!(ended, Some(Ok(()))) || std::thread::panicking());
    }
}

fn address(entry: &Value) -> Result<SocketAddr> {
    Ok(entry["address"].as_str().context("its address")?.parse()?)
}

fn contains(said: &[u8], what: &[u8]) -> bool {
    said.windows(what.len()).any(|part| part == what)
}

#[test]
fn the_port_of_a_storage_node_does_not_tell_the_secret() -> Result<()> {
    let cluster = Cluster::up("stranger-storage", &[])?;
    let digits = std::fs::read_to_string(cluster.directory().join("secrets/cluster"))?;
    let digits = digits.trim();
    let secret: Vec<u8> = (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&digits[at..at + 2], 16))
        .collect::<Result<_, _>>()?;
    ensure!(secret.len() == 32);
    let status = cluster.wait_until_available()?;
    let node = storage_node(&status, "storage-3")?;
    cluster.borealis(&["stop", "storage-3"])?;
    let stranger = UnknownListener::at(address(node)?)?;
    cluster.wait_for("the writer, its peers and a command to call", SOON, |_| {
        Ok(10 < stranger.heard().iter().filter(|said| !said.is_empty()).count())
    })?;
    for said in stranger.heard() {
        ensure!(!contains(&said, &secret), "a caller says the secret");
        ensure!(!contains(&said, digits.as_bytes()), "a caller says the secret");
    }
    drop(stranger);
    cluster.borealis(&["start", "storage-3"])?;
    cluster.wait_until_available()?;
    Ok(())
}

#[test]
fn the_ports_of_writer_and_endpoint_get_nothing_of_a_client() -> Result<()> {
    let cluster = Cluster::up_without_reader("stranger-writer", &[])?;
    let writer = cluster.writer()?;
    let name = writer["name"].as_str().context("its name")?;
    cluster.borealis(&["stop", name])?;
    let stranger = UnknownListener::at(address(&writer)?)?;
    let client = cluster
        .client_command("psql")
        .args(["-XAtc", "SELECT 'in'"])
        .stdout(Stdio::piped())
        .spawn()?;
    cluster.wait_for("the endpoint to look who is there", SOON, |_| {
        Ok(1 < stranger.heard().len())
    })?;
    ensure!(stranger.heard().iter().all(Vec::is_empty), "{:?}", stranger.heard());
    cluster.log_with("proxy", "proxy.unknown_listener")?;
    drop(stranger);
    cluster.borealis(&["start", name])?;
    let output = client.wait_with_output()?;
    ensure!(output.stdout == b"in\n", "the client was held: {output:?}");

    cluster.borealis(&["stop", "proxy"])?;
    let stranger = UnknownListener::at(SocketAddr::from(([127, 0, 0, 1], cluster.port())))?;
    let refused = cluster.borealis_output(&["psql"])?;
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(!refused.status.success() && said.contains("another process"), "{said}");
    ensure!(stranger.heard().is_empty(), "{:?}", stranger.heard());
    drop(stranger);
    cluster.borealis(&["start", "proxy"])?;
    cluster.wait_for("the endpoint", SOON, |cluster| Ok(cluster.sql("SELECT 1").is_ok()))?;
    Ok(())
}
