//! Admits joining hosts, and keeps this host in agreement with the set of hosts.
//!
//! Invariant: the work runs on threads of its own, so neither supervision nor the agent's exit waits for the metadata store.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_config::hosts::Hosts;
use cluster_config::layout::Layout;
use cluster_config::{files, links};
use operations::membership::{answer_join, upkeep};
use tokio::sync::Semaphore;

/// The join requests that are answered at once.
const JOINS_MAX: usize = 32;
const REQUEST_BYTES_MAX: u64 = 64 << 10;
/// The gateway limits the time of the whole exchange.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
const HOSTS_INTERVAL: Duration = Duration::from_millis(500);
const NODES_INTERVAL: Duration = Duration::from_secs(2);
/// How soon other hosts learn of an upgraded package.
const RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// Listens for joining hosts, and starts the threads once there is a `hosts.json`.
pub(super) async fn run(home: Layout) {
    if let Err(error) = start(home).await {
        tracing::error!("membership.start: no host can join here: {error:#}");
    }
}

async fn start(home: Layout) -> Result<()> {
    let socket = links::join_socket(&home);
    files::remove_file(&socket)?;
    let listener = UnixListener::bind(&socket).with_context(|| format!("listen on {}", socket.display()))?;
    while matches!(Hosts::load(&home), Ok(None)) {
        tokio::time::sleep(NODES_INTERVAL).await;
    }
    keep_certificate(&home)?;
    let mut published_at: Option<Instant> = None;
    repeat(&home, "host.publish", NODES_INTERVAL, move |home, hosts| {
        if published_at.is_none_or(|at| RECORD_INTERVAL < at.elapsed()) {
            upkeep::publish_record(home, hosts)?;
            published_at = Some(Instant::now());
        }
        Ok(())
    })?;
    repeat(&home, "storage.prune", NODES_INTERVAL, |home, hosts| {
        upkeep::forget_removed_nodes(home, hosts)?;
        upkeep::remove_stand_ins(home, hosts)
    })?;
    spawn("join", move || serve(&home, &listener))
}

fn keep_certificate(home: &Layout) -> Result<()> {
    let (mut covered, mut reloading) = (None, None);
    repeat(home, "certificate.cover", HOSTS_INTERVAL, move |home, hosts| {
        if covered.as_ref() != Some(hosts) {
            if upkeep::update_certificate(home, hosts)? {
                reloading = Some(Vec::new());
            }
            covered = Some(hosts.clone());
        }
        if let Some(reloaded) = &mut reloading
            && upkeep::reload_servers(home, hosts, reloaded)?
        {
            reloading = None;
        }
        Ok(())
    })
}

/// Repeats a step for as long as the agent runs. A lasting error is logged once.
fn repeat(
    home: &Layout,
    name: &'static str,
    interval: Duration,
    mut step: impl FnMut(&Layout, &Hosts) -> Result<()> + Send + 'static,
) -> Result<()> {
    let (home, mut logged) = (home.clone(), None);
    spawn(name, move || {
        loop {
            let outcome = Hosts::load(&home).and_then(|hosts| hosts.map_or(Ok(()), |hosts| step(&home, &hosts)));
            let failure = outcome.err().map(|error| control_api::Error::from(error).message);
            if let Some(failure) = failure.as_ref().filter(|_| failure != logged) {
                tracing::warn!("{name}: {failure}");
            }
            logged = failure;
            std::thread::sleep(interval);
        }
    })
}

fn serve(home: &Layout, listener: &UnixListener) {
    let places = Arc::new(Semaphore::new(JOINS_MAX));
    let accept = || {
        let (stream, home) = (listener.accept()?.0, home.clone());
        let place = places
            .clone()
            .try_acquire_owned()
            .context("too many hosts are joining")?;
        spawn("join", move || {
            if let Err(error) = answer(&home, &stream) {
                tracing::debug!("join.disconnect: {error:#}");
            }
            drop(place);
        })
    };
    loop {
        if let Err(error) = accept() {
            tracing::warn!("join.accept: {error:#}");
            std::thread::sleep(HOSTS_INTERVAL);
        }
    }
}

fn answer(home: &Layout, mut stream: &UnixStream) -> Result<()> {
    stream.set_read_timeout(Some(SILENCE_TIMEOUT))?;
    stream.set_write_timeout(Some(SILENCE_TIMEOUT))?;
    let mut request = Vec::new();
    if BufReader::new(stream.take(REQUEST_BYTES_MAX)).read_until(b'\n', &mut request)? != 0 {
        stream.write_all(&answer_join(home, &request)?)?;
    }
    Ok(())
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<()> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .context("start a thread")?;
    Ok(())
}
