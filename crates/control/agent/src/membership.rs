//! Admits joining hosts and regions, and keeps this host in agreement with the sets of both.
//!
//! Invariant: the work runs on threads of its own, so neither supervision nor the agent's exit waits for the metadata store.

use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use cluster_records::regions::Regions;
use cluster_records::{links, region_files};
use local_requests::Limits;
use local_requests::blocking::{self, Connection};
use operations::membership::{answer_join, upkeep};
use operations::regions::{self, AccessRules, Announcer};

/// The requests that each of the two sockets answers at once.
const JOINS_MAX: usize = 32;
const LIMITS: Limits = Limits::new(1 << 20, Duration::from_secs(10));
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
        blocking::listen(&links::join_socket(&home))?,
        blocking::listen(&links::region_socket(&home))?,
    );
    // A single host can have a global database without secondaries.
    while !home.hosts_file().exists() && !cluster_records::regions::file(&home).exists() {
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
            && upkeep::reload_servers(home, reloaded)?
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

fn serve(home: &Layout, listener: &UnixListener, answer: fn(&Layout, &mut Connection) -> Result<Vec<u8>>) {
    let converse = |stream| {
        let mut connection = Connection::new(stream, LIMITS);
        let reply = answer(home, &mut connection).map_err(std::io::Error::other)?;
        connection.send_bytes(&reply)
    };
    blocking::serve_concurrently(
        listener,
        JOINS_MAX,
        converse,
        |error| tracing::warn!(%error, "join.accept"),
    );
}

fn answer_joining(home: &Layout, connection: &mut Connection) -> Result<Vec<u8>> {
    let request = connection.receive_line()?;
    regions::answer_join(home, &request).unwrap_or_else(|| answer_join(home, &request))
}

/// The gateway sends the name of the region that it has authenticated, and then that region's request.
fn answer_region(home: &Layout, connection: &mut Connection) -> Result<Vec<u8>> {
    let region: String = connection.receive()?;
    regions::answer_peer(home, &region, &connection.receive_line()?)
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<()> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(work)
        .context("start a thread")?;
    Ok(())
}
