//! Admits joining hosts and regions, and keeps this host in agreement with the sets of both.
//!
//! Invariant: the work runs on threads of its own, so neither supervision nor the agent's exit waits for the metadata store.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_config::hosts::Hosts;
use cluster_config::layout::Layout;
use cluster_config::regions::Regions;
use cluster_config::{files, links, region_files};
use operations::membership::{answer_join, upkeep};
use operations::regions::{self, AccessRules, Announcer};
use tokio::sync::Semaphore;

/// The requests that each of the two sockets answers at once.
const JOINS_MAX: usize = 32;
const REQUEST_BYTES_MAX: u64 = 1 << 20;
/// The gateway limits the time of the whole exchange.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
const HOSTS_INTERVAL: Duration = Duration::from_millis(500);
/// Limits the work during a burst of commits.
const RENDER_PAUSE: Duration = Duration::from_millis(50);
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
    let (joins, peers) = (
        listen(&links::join_socket(&home))?,
        listen(&links::region_socket(&home))?,
    );
    // A single host can have a global database without secondaries.
    while !home.hosts_file().exists() && !cluster_config::regions::file(&home).exists() {
        tokio::time::sleep(NODES_INTERVAL).await;
    }
    let layout = home.clone();
    repeat_always("regions.render", RENDER_PAUSE, move || {
        region_files::follow_store(&layout)
    })?;
    while matches!(Hosts::load(&home), Ok(None)) {
        tokio::time::sleep(NODES_INTERVAL).await;
    }
    keep_client_access(&home)?;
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
    let (mut announcer, layout) = (Announcer::default(), home.clone());
    repeat(&home, "region.announce", HOSTS_INTERVAL, move |home, hosts| {
        announcer.step(home, hosts)
    })?;
    spawn("region", move || serve(&layout, &peers, answer_region))?;
    spawn("join", move || serve(&home, &joins, answer_joining))
}

fn listen(socket: &Path) -> Result<UnixListener> {
    files::remove_file(socket)?;
    UnixListener::bind(socket).with_context(|| format!("listen on {}", socket.display()))
}

/// Keeps the servers' certificate and access rules valid for the clients of all hosts and regions.
fn keep_client_access(home: &Layout) -> Result<()> {
    let (mut covered, mut reloading, mut rules) = (None, None, AccessRules::default());
    repeat(home, "certificate.cover", HOSTS_INTERVAL, move |home, hosts| {
        let known = (hosts.clone(), Regions::load(home)?);
        let has_regions = known.1.is_some();
        if covered.as_ref() != Some(&known) {
            if upkeep::update_certificate(home, hosts)? {
                reloading = Some(Vec::new());
            }
            covered = Some(known);
        }
        if has_regions && rules.update(home, hosts)? {
            reloading = Some(Vec::new());
        }
        if let Some(reloaded) = &mut reloading
            && upkeep::reload_servers(home, hosts, reloaded)?
        {
            reloading = None;
        }
        Ok(())
    })
}

/// Repeats a step that needs the list of hosts.
fn repeat(
    home: &Layout,
    name: &'static str,
    interval: Duration,
    mut step: impl FnMut(&Layout, &Hosts) -> Result<()> + Send + 'static,
) -> Result<()> {
    let home = home.clone();
    repeat_always(name, interval, move || {
        Hosts::load(&home)?.map_or(Ok(()), |hosts| step(&home, &hosts))
    })
}

/// Repeats a step for as long as the agent runs. A lasting error is logged once.
fn repeat_always(
    name: &'static str,
    interval: Duration,
    mut step: impl FnMut() -> Result<()> + Send + 'static,
) -> Result<()> {
    let mut logged = None;
    spawn(name, move || {
        loop {
            let failure = step().err().map(|error| control_api::Error::from(error).message);
            if let Some(failure) = failure.as_ref().filter(|_| failure != logged) {
                tracing::warn!("{name}: {failure}");
            }
            logged = failure;
            std::thread::sleep(interval);
        }
    })
}

fn serve(home: &Layout, listener: &UnixListener, answer: fn(&Layout, &UnixStream) -> Result<()>) {
    let places = Arc::new(Semaphore::new(JOINS_MAX));
    let accept = || {
        let (stream, home) = (listener.accept()?.0, home.clone());
        let place = places
            .clone()
            .try_acquire_owned()
            .context("too many requests are in progress")?;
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

fn answer_joining(home: &Layout, mut stream: &UnixStream) -> Result<()> {
    if let Some(request) = lines(stream)?.next().transpose()? {
        let reply = regions::answer_join(home, &request).unwrap_or_else(|| answer_join(home, &request));
        stream.write_all(&reply?)?;
    }
    Ok(())
}

/// The gateway sends the name of the region that it has authenticated, and then that region's request.
fn answer_region(home: &Layout, mut stream: &UnixStream) -> Result<()> {
    let mut lines = lines(stream)?;
    if let (Some(region), Some(request)) = (lines.next().transpose()?, lines.next().transpose()?) {
        let region: String = serde_json::from_slice(&region)?;
        stream.write_all(&regions::answer_peer(home, &region, &request)?)?;
    }
    Ok(())
}

fn lines(stream: &UnixStream) -> Result<impl Iterator<Item = std::io::Result<Vec<u8>>>> {
    stream.set_read_timeout(Some(SILENCE_TIMEOUT))?;
    stream.set_write_timeout(Some(SILENCE_TIMEOUT))?;
    Ok(BufReader::new(stream.take(REQUEST_BYTES_MAX)).split(b'\n'))
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<()> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .context("start a thread")?;
    Ok(())
}
