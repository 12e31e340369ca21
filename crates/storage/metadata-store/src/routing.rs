//! Takes each request to the file, to this host's etcd member, or to another host.
//!
//! Invariants:
//! - A request is forwarded at most one hop, and a change is sent to only one place.
//! - The thread that serves the connections never waits for etcd or for another host.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use encryption::KeyId;
use telemetry::metrics::Scrape;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::error::StoreError;
use crate::message::{ControlAnswer, ControlRequest, HostRequest, WAIT_MAX};
use crate::registry::Registry;
use crate::replication::host::{Host, Route, Topology};
use crate::replication::peers::Link;
use crate::replication::{purge, snapshots};
use crate::secrets::key_cache::{KeyCache, MetadataKey};
use crate::{Store, requests, sampling};

/// How long requests are held while the store moves to etcd.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3);
const MOVE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long after the start of this process its clients wait for the agent to provide the metadata keys.
const KEY_WAIT: Duration = Duration::from_secs(3);

/// What all connections share.
pub(crate) struct Router {
    pub(crate) host: Arc<Host>,
    pub(crate) registry: Arc<Registry>,
    links: RefCell<BTreeMap<String, Rc<Link>>>,
    /// Changes with every commit to the file.
    last_commit: watch::Sender<u64>,
    keys: KeyCache,
    /// Why the agent cannot unwrap the metadata key.
    key_problem: RefCell<Option<String>>,
    started_at: Instant,
}

impl Router {
    pub(crate) fn new(host: Host, registry: Registry) -> Router {
        Router {
            host: Arc::new(host),
            registry: Arc::new(registry),
            links: RefCell::default(),
            last_commit: watch::Sender::new(0),
            keys: KeyCache::new(),
            key_problem: RefCell::default(),
            started_at: Instant::now(),
        }
    }

    /// Keeps a link to each of the other hosts.
    pub(crate) fn set_topology(&self, topology: Topology) {
        let mut links = self.links.borrow_mut();
        links.retain(|name, _| topology.hosts.contains_key(name));
        for (name, peer) in topology.hosts.iter().filter(|(name, _)| **name != topology.own) {
            let start = || Link::start(name, peer.socket.clone(), self.host.clone(), self.registry.clone());
            links.entry(name.clone()).or_insert_with(start);
        }
        self.host.known().topology = topology;
    }

    pub(crate) fn sample(&self, scrape: &mut Scrape) {
        let route = self.host.known().route(false);
        match route {
            Route::File => {
                _ = self
                    .host
                    .with_file(|file| sampling::look_up(file, &self.registry, scrape))
            }
            Route::Etcd(etcd) => sampling::look_up(&etcd.cached(), &self.registry, scrape),
            Route::Moving | Route::Peers(_) => {}
        }
    }

    pub(crate) async fn answer(&self, request: ControlRequest) -> ControlAnswer {
        let host = self.host.clone();
        match request {
            ControlRequest::Host(HostRequest::Report) => {
                ControlAnswer::Report(host.known().own.clone(), self.registry.local())
            }
            ControlRequest::Host(HostRequest::Status) => {
                let (mut status, problem) = (host.known().status(), self.key_problem.borrow().clone());
                status
                    .problems
                    .extend(problem.map(|why| StoreError::MissingKey(why).to_string()));
                ControlAnswer::Status(status)
            }
            ControlRequest::Host(HostRequest::ProvideKeys(keys)) => {
                keys.iter().flatten().for_each(|key| self.keys.insert(&key.0));
                self.key_problem.replace(keys.err());
                ControlAnswer::Done
            }
            ControlRequest::Host(HostRequest::Key(id)) => self.find_key(id).await,
            ControlRequest::Host(HostRequest::LocalKey(id)) => self.local_key(id),
            ControlRequest::Host(HostRequest::Purge(revision)) => {
                blocking(move || purge::advance(&host, revision).map(ControlAnswer::Purged)).await
            }
            ControlRequest::Host(HostRequest::Export) => {
                blocking(move || snapshots::latest(&host).map(ControlAnswer::Exported)).await
            }
            ControlRequest::Host(HostRequest::Install { incarnation, entries }) => {
                blocking(move || host.install(incarnation, &entries).map(|()| ControlAnswer::Done)).await
            }
            ControlRequest::Host(HostRequest::Forwarded { incarnation, request }) => {
                host.known().note_incarnation(incarnation);
                self.route(*request, false).await
            }
            request => {
                if let ControlRequest::Heartbeat(heartbeat) = request.innermost() {
                    self.registry.note_local(heartbeat.clone());
                }
                self.route(request, true).await
            }
        }
    }

    /// Asks the reachable hosts for a key that this one lacks, so that a new key is usable on all of them at once.
    async fn find_key(&self, id: KeyId) -> ControlAnswer {
        let links = self.links.borrow().clone();
        for (name, link) in links {
            let is_reachable = self.host.known().reports.contains_key(&name);
            if is_reachable && self.keys.get(id).is_none() {
                match link.forward(&ControlRequest::Host(HostRequest::LocalKey(id))).await {
                    Ok(ControlAnswer::Key(key)) => self.keys.insert(&key.0),
                    answer => tracing::debug!(host = name, ?answer, "metadata_key.fetch"),
                }
            }
        }
        self.local_key(id)
    }

    fn local_key(&self, id: KeyId) -> ControlAnswer {
        let problem = self.key_problem.borrow().clone();
        match self.keys.get(id) {
            Some(key) => ControlAnswer::Key(MetadataKey(key)),
            None => ControlAnswer::MissingKey {
                why: problem.unwrap_or_else(|| "the agent has not unwrapped it yet".to_owned()),
                is_starting: self.started_at.elapsed() < KEY_WAIT,
            },
        }
    }

    async fn route(&self, request: ControlRequest, may_forward: bool) -> ControlAnswer {
        let began = Instant::now();
        loop {
            let route = self.host.known().route(may_forward);
            match route {
                Route::File => {
                    if let Some(answer) = self.ask_file(&request).await {
                        return answer;
                    }
                }
                Route::Etcd(etcd) => {
                    let registry = self.registry.clone();
                    // The watch ends a wait for a commit that the copy does not have yet.
                    let may_be_stale = matches!(request.innermost(), ControlRequest::Wait { timeout, .. } if !timeout.is_zero())
                        || matches!(request, ControlRequest::Heartbeat(_))
                        || (may_forward && matches!(request, ControlRequest::Recent(_)) && request.is_read_only());
                    return blocking(move || {
                        let view = if may_be_stale {
                            etcd.recent()
                        } else {
                            etcd.view(Duration::ZERO)
                        };
                        match request.innermost() {
                            ControlRequest::Wait { prefix, after, timeout } => view
                                .wait(prefix, *after, WAIT_MAX.min(*timeout))
                                .map(ControlAnswer::Changed),
                            _ => Ok(requests::answer(&view, &registry, request)),
                        }
                    })
                    .await;
                }
                Route::Peers(names) => return self.forward(&names, request).await,
                Route::Moving => {}
            }
            // A move that has failed once holds no more requests.
            if MOVE_TIMEOUT <= began.elapsed() || !self.host.known().own.is_serving {
                return ControlAnswer::Unavailable("it is being moved to etcd".to_owned());
            }
            tokio::time::sleep(MOVE_POLL_INTERVAL).await;
        }
    }

    /// `None` means that the file has just been sealed, and nothing was done.
    async fn ask_file(&self, request: &ControlRequest) -> Option<ControlAnswer> {
        let (answer, last_commit) = self.host.with_file(|file| {
            (
                requests::answer(file, &self.registry, request.clone()),
                file.last_commit(),
            )
        })?;
        self.last_commit
            .send_if_modified(|known| std::mem::replace(known, last_commit) != last_commit);
        Some(match (answer, request.innermost()) {
            (ControlAnswer::Changed(false), ControlRequest::Wait { prefix, after, timeout }) => {
                let changed = self.next_change(prefix, *after, WAIT_MAX.min(*timeout)).await;
                changed.map_or_else(|error| requests::failure(&error), ControlAnswer::Changed)
            }
            (answer, _) => answer,
        })
    }

    /// Waits for a later commit to the file that changes a key under `prefix`. The seal counts as such a change.
    async fn next_change(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        let (deadline, mut commits) = (Instant::now() + timeout, self.last_commit.subscribe());
        loop {
            let is_over = timeout_at(deadline, commits.changed()).await.is_err();
            let is_changed = self
                .host
                .with_file(|file| file.wait(prefix, after, Duration::ZERO))
                .unwrap_or(Ok(true))?;
            if is_changed || is_over {
                return Ok(is_changed);
            }
        }
    }

    /// Ends the waits on a file that is no longer in service.
    pub(crate) fn wake_if_sealed(&self) {
        if !matches!(self.host.known().route(false), Route::File) {
            self.last_commit.send_replace(0);
        }
    }

    async fn forward(&self, names: &[String], request: ControlRequest) -> ControlAnswer {
        let mut links = Vec::from_iter(
            names
                .iter()
                .filter_map(|name| Some((name, self.links.borrow().get(name)?.clone()))),
        );
        links.sort_by_key(|(_, link)| link.failed_at.get());
        links.truncate(if request.is_read_only() { 2 } else { 1 });
        let (incarnation, request) = (self.host.known().own.incarnation, Box::new(request));
        let request = ControlRequest::Host(HostRequest::Forwarded { incarnation, request });
        let mut why = "no reachable host serves it".to_owned();
        for (name, link) in links {
            why = match link.forward(&request).await {
                Ok(ControlAnswer::Unavailable(why)) => format!("{name}: {why}"),
                Ok(answer) => return answer,
                Err(error) => format!("{name} does not answer: {error}"),
            };
            link.failed_at.set(Some(std::time::Instant::now()));
        }
        ControlAnswer::Unavailable(why)
    }
}

async fn blocking(work: impl FnOnce() -> Result<ControlAnswer, StoreError> + Send + 'static) -> ControlAnswer {
    match tokio::task::spawn_blocking(work).await {
        Ok(answer) => answer.unwrap_or_else(|error| requests::failure(&error)),
        Err(error) => ControlAnswer::Failed(error.to_string()),
    }
}
