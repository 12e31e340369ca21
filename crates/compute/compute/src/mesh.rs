//! What the epoch holder of a global database's cluster knows about all regions. It outlives the epochs of its process.
//!
//! | module | job |
//! |---|---|
//! | `record` | the region's record in the metadata store |
//! | `own`, `view` | what the epochs report about this region, and what is shown about all regions |
//! | `subscriber`, `publisher` | the connections to and from the other regions |
//! | `socket`, `orders` | `DIR/run/NAME.global`, and what operators ask for on it |
//!
//! Invariants:
//! - Only members are heard.
//! - What another region has sent takes effect at once. What this region decides takes effect only once it is stored.

mod orders;
mod own;
mod publisher;
mod record;
pub(crate) mod socket;
mod subscriber;
mod view;

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use global_state::peer::{Answer, Hello, PublishedVolume, Question, Update, VERSION};
use global_state::progress::Progress;
use global_state::report::Report;
use global_state::{Record, Refusal, Shared};
use metadata_store::Client;
use tokio::sync::{Mutex, Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use units::Epoch;

use crate::config::{Instance, Site};
use crate::ended::Ended;
use crate::feed::StartingPoints;
use crate::fleet::FleetWatch;
use crate::status::SharedStatus;
use crate::task::Task;
use crate::topology::Topology;

/// The longest interval between two updates to another region.
const HEARTBEAT: Duration = Duration::from_millis(250);
/// The longest message that contains neither a descriptor nor a starting point.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// How long any one message may take on a slow link.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The calls that can be in progress on one connection.
const CALLS_MAX: usize = 16;

type Answered = Result<Answer, Refusal>;
type SettingsCheck = oneshot::Sender<Result<(), Ended>>;

pub(crate) struct Mesh {
    name: String,
    control: Client,
    site: Option<Arc<dyn Site>>,
    topology: Rc<Topology>,
    status: SharedStatus,
    process: u64,
    began: Instant,
    known: RefCell<Known>,
    /// Signals the changes that must not wait for a heartbeat.
    changes: watch::Sender<()>,
    /// Orders this process's reads and changes of the stored record.
    store_lock: Mutex<()>,
    /// Another region has sent something that is not stored yet.
    unstored: Notify,
}

#[derive(Default)]
struct Known {
    /// The store has answered at least once.
    is_loaded: bool,
    /// The stored record, merged with what the other regions have sent since.
    record: Option<Record>,
    /// The other members, by their IDs.
    peers: BTreeMap<String, Peer>,
    progress: Progress,
    /// The fields of this region's report that its epochs maintain.
    report: Report,
    /// Present while an epoch of this process writes.
    starting_points: Option<StartingPoints>,
    /// These wait for the receiver to check the settings.
    settings_checks: Vec<SettingsCheck>,
    volume: Option<Rc<PublishedVolume>>,
    /// When the hosts in `volume` were read.
    published_at: Duration,
    is_rpo_exceeded: bool,
}

#[derive(Default)]
struct Peer {
    region: String,
    /// The queue of calls, while the subscription is connected.
    connection: Option<mpsc::Sender<(Question, oneshot::Sender<Answered>)>>,
    /// The first attempt to connect is over.
    was_tried: bool,
    /// The process that has last subscribed from that region, and its host.
    subscriber: Option<(u64, String)>,
    /// Makes the subscription connect to that process at once, unless it has.
    reconnect: Rc<Notify>,
    update: Option<Update>,
    heard_at: Duration,
    volume: Option<Rc<PublishedVolume>>,
}

impl Mesh {
    /// The tasks serve the socket, follow the stored record and keep the subscriptions. For a standalone cluster they sleep.
    pub(crate) fn start(instance: &Instance, status: SharedStatus, fleet: &FleetWatch) -> (Rc<Mesh>, [Task; 3]) {
        let mesh = Rc::new(Mesh {
            name: instance.name.clone(),
            control: instance.control.clone(),
            site: instance.site.clone(),
            topology: instance.topology.clone(),
            status,
            process: RandomState::new().hash_one(std::process::id()),
            began: Instant::now(),
            known: RefCell::default(),
            changes: watch::Sender::new(()),
            store_lock: Mutex::new(()),
            unstored: Notify::new(),
        });
        let tasks = [
            Task::spawn(mesh.clone().serve(instance.global_socket(&instance.name))),
            Task::spawn(mesh.clone().follow_store(fleet.global_revision.subscribe())),
            Task::spawn(mesh.clone().keep_subscriptions()),
        ];
        (mesh, tasks)
    }

    /// The record, including what is not stored yet. A standalone cluster has none.
    pub(crate) fn record(&self) -> Option<Ref<'_, Record>> {
        Ref::filter_map(self.known.borrow(), |known| known.record.as_ref()).ok()
    }

    pub(crate) fn is_member(&self) -> bool {
        self.record().is_some()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Waits until `find` has a result. It runs again after each change. Cancel-safe.
    pub(crate) async fn until<T>(&self, mut find: impl FnMut() -> Option<T>) -> T {
        let mut changes = self.changes();
        loop {
            if let Some(found) = find() {
                return found;
            }
            changes.changed().await.expect("the sender is borrowed");
        }
    }

    /// Returns when the history, the pending request or the membership of this region has changed.
    pub(crate) async fn reassigned(&self) {
        let assignment = || {
            self.record()
                .map(|record| (record.shared.history.rank(), record.intent.clone(), record.is_removed()))
        };
        let before = assignment();
        self.until(|| (assignment() != before).then_some(())).await;
    }

    pub(crate) fn site(&self) -> io::Result<&dyn Site> {
        self.site
            .as_deref()
            .ok_or_else(|| io::Error::other("this instance does not run in a directory"))
    }

    pub(crate) fn crash_point(&self, name: &str) {
        self.site.iter().for_each(|site| site.crash_point(name));
    }

    /// The latest report of a region that is reachable.
    pub(crate) fn report_of(&self, region: &str) -> Option<Ref<'_, Report>> {
        Ref::filter_map(self.known.borrow(), |known| {
            let peer = known.peer(region).filter(|peer| peer.connection.is_some())?;
            Some(&peer.update.as_ref()?.report)
        })
        .ok()
    }

    /// The primary region, and the volume that it has published last.
    pub(crate) fn primary_volume(&self) -> Option<(String, Rc<PublishedVolume>)> {
        let known = self.known.borrow();
        let primary = known.primary()?;
        Some((primary.region.clone(), primary.volume.clone()?))
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn note_change(&self) {
        self.topology.global.replace(self.view());
        self.changes.send_replace(());
    }

    fn hello(&self) -> io::Result<Hello> {
        let record = self
            .record()
            .ok_or_else(|| io::Error::other("the cluster is not part of a global database"))?;
        Ok(Hello {
            version: VERSION,
            member: record.member.clone(),
            process: self.process,
            host: self.site()?.host()?,
            shared: record.shared.clone(),
        })
    }

    /// Takes in what a member knows.
    fn merge(&self, shared: &Shared) {
        let Some(mut record) = self.record().map(|record| record.clone()) else {
            return;
        };
        record.merge(shared);
        if self.record().is_some_and(|known| *known != record) {
            self.adopt(Some(record));
            self.unstored.notify_one();
        }
    }

    /// Makes this the record that the process acts on.
    fn adopt(&self, record: Option<Record>) {
        let mut known = self.known.borrow_mut();
        if std::mem::replace(&mut known.is_loaded, true) && known.record == record {
            return;
        }
        if known.record.as_ref().map(|known| &known.member) != record.as_ref().map(|record| &record.member) {
            // A standalone writer that becomes global is in the first term.
            (known.report.term, known.volume, known.progress) = (Epoch::ZERO, None, Progress::default());
            known.peers.clear();
        }
        if let Some(record) = &record {
            known.follow_members(self.now(), record);
            match self.site().and_then(Site::host) {
                Ok(host) => known.report.host = host,
                Err(error) => tracing::warn!(%error, "hosts.read"),
            }
        }
        known.record = record;
        drop(known);
        self.note_change();
    }

    /// Subscribes to every other member, and keeps the view current for SQL functions and metrics.
    async fn keep_subscriptions(self: Rc<Mesh>) {
        let (mut subscriptions, mut changes) = (BTreeMap::new(), self.changes());
        loop {
            subscriptions.retain(|member, _| self.known.borrow().peers.contains_key(member));
            for (member, peer) in &self.known.borrow().peers {
                let subscribe = || {
                    self.clone()
                        .subscribe(member.clone(), peer.region.clone(), peer.reconnect.clone())
                };
                subscriptions
                    .entry(member.clone())
                    .or_insert_with(|| Task::spawn(subscribe()));
            }
            let interval = if self.is_member() { HEARTBEAT } else { Duration::MAX };
            if timeout(interval, changes.changed()).await.is_err() {
                self.topology.global.replace(self.view());
            }
        }
    }
}

impl Known {
    fn peer(&self, region: &str) -> Option<&Peer> {
        self.peers.values().find(|peer| peer.region == region)
    }

    /// The primary, unless that is this region.
    fn primary(&self) -> Option<&Peer> {
        self.peer(self.record.as_ref()?.shared.primary())
    }

    fn follow_members(&mut self, now: Duration, record: &Record) {
        let mut before = std::mem::take(&mut self.peers);
        for (id, member) in &record.shared.members {
            if !member.is_removed && member.region != record.region {
                let new = || Peer {
                    region: member.region.clone(),
                    heard_at: now,
                    ..Peer::default()
                };
                self.peers.insert(id.clone(), before.remove(id).unwrap_or_else(new));
            }
        }
        let secondaries = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.region != record.shared.primary());
        self.progress
            .note_secondaries(now, secondaries.map(|(id, _)| id.clone()).collect());
    }
}
