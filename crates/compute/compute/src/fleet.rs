//! Asks the control process and the storage nodes how they are, from the first reign of the process to its last.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use metadata_store::Client;
use metadata_store::message::{self, BackupHold, DesiredNodeState};
use node_link::{Caller, NodeLink};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use units::VolumeId;
use volume::VolumeDescriptor;
use volume::fleet::{ControlReport, Fleet, SegmentReport};
use volume::placement::{DesiredState, Location, StorageNode};
use volume::rebalancing::RebalancingLimits;
use wire_format::message::{Request, Response, SegmentStatus};

/// How often the control process and the nodes are asked.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// The same for a paused writer that has nothing to do. The holder ignores a report that is older than 15 s.
pub(crate) const DORMANT_LOOK_PAUSE: Duration = Duration::from_secs(10);
/// How often that writer asks the nodes themselves, while all of them are in order.
const DORMANT_NODES_PAUSE: Duration = Duration::from_secs(60);
/// How long a node may take for an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// How often a link that is not up yet is looked at.
const CONNECT_POLL: Duration = Duration::from_millis(10);

/// A connection to a node, for what is asked rarely.
struct Watched {
    address: String,
    link: Rc<NodeLink>,
    is_asked: bool,
}

/// Lets a periodic task run rarely while the writer is paused and has nothing to do.
pub(crate) struct Dormancy(watch::Sender<()>);

impl Dormancy {
    /// Waits while the writer is dormant, but at most for `limit`.
    pub(crate) async fn wait(&self, limit: Duration) {
        tokio::select! {
            () = self.0.closed() => {}
            () = tokio::time::sleep(limit) => {}
        }
    }
}

/// Keeps a [`Fleet`] up to date until it is dropped.
pub(crate) struct FleetWatch {
    /// For the volume that the instance opens. Only that of one of several writers ever changes.
    pub(crate) control: RefCell<Client>,
    caller: Caller,
    began: Instant,
    watched: RefCell<BTreeMap<String, Watched>>,
    is_control_asked: Cell<bool>,
    pins_count: Cell<usize>,
    /// It asks rarely while this has a receiver.
    slowdowns: watch::Sender<()>,
    /// Signals each report of the control process.
    pub(crate) reported: Notify,
    /// The volume that the nodes are asked about, once one is opened.
    volume: Cell<Option<VolumeId>>,
    pub(crate) fleet: RefCell<Fleet>,
    /// The nodes in the control process's own words.
    pub(crate) registry: RefCell<Vec<message::StorageNode>>,
    /// The order for a backtrack that waited when the control process was last asked.
    pub(crate) backtrack: Cell<Option<u64>>,
    /// What the backup still had to fetch then; everything, before the control process has told.
    pub(crate) backup_hold: Cell<Option<BackupHold>>,
    /// The revision that the cluster's record as a member of a global database had then.
    pub(crate) global_revision: watch::Sender<Option<u64>>,
}

impl FleetWatch {
    pub(crate) fn start(control: &Client, caller: &Caller) -> Rc<FleetWatch> {
        let watch = Rc::new(FleetWatch {
            control: RefCell::new(control.clone()),
            caller: caller.clone(),
            began: Instant::now(),
            watched: RefCell::default(),
            is_control_asked: Cell::new(false),
            pins_count: Cell::new(0),
            slowdowns: watch::Sender::new(()),
            reported: Notify::new(),
            volume: Cell::new(None),
            fleet: RefCell::default(),
            registry: RefCell::default(),
            backtrack: Cell::new(None),
            global_revision: watch::Sender::new(None),
            backup_hold: Cell::new(Some(BackupHold {
                epoch: 0,
                lsn: 0,
                backlog_bytes: u64::MAX,
            })),
        });
        let (weak, dormancy) = (Rc::downgrade(&watch), watch.dormancy());
        tokio::task::spawn_local(async move {
            let mut nodes_asked_at = Instant::now();
            while let Some(watch) = weak.upgrade() {
                watch.ask_control();
                if watch.slowdowns.is_closed()
                    || !watch.are_nodes_in_order()
                    || DORMANT_NODES_PAUSE <= nodes_asked_at.elapsed()
                {
                    nodes_asked_at = Instant::now();
                    watch.ask_nodes();
                }
                drop(watch);
                tokio::time::sleep(LOOK_PAUSE).await;
                dormancy.wait(DORMANT_LOOK_PAUSE - LOOK_PAUSE).await;
            }
        });
        watch
    }

    /// From now on the nodes are asked about this volume. What they told of another one says nothing of its copies.
    pub(crate) fn watch(&self, volume: VolumeId) {
        if self.volume.replace(Some(volume)).is_some_and(|before| before != volume) {
            self.fleet.borrow_mut().segments.clear();
        }
    }

    pub(crate) fn dormancy(&self) -> Dormancy {
        Dormancy(self.slowdowns.clone())
    }

    /// Asks only every [`DORMANT_LOOK_PAUSE`] until the result is dropped.
    pub(crate) fn slow_down(&self) -> watch::Receiver<()> {
        self.slowdowns.subscribe()
    }

    /// The clock of the fleet's times.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Has a node make or remove a segment, and calls `on_created` for one that is made. A failure is only logged: the holder and
    /// the opening ask again by themselves.
    pub(crate) fn call(&self, node: String, request: Request, on_created: impl FnOnce() + 'static) {
        let link = self.watched.borrow().get(&node).map(|watched| watched.link.clone());
        let (Some(link), Some(segment)) = (link, request.segment()) else {
            return;
        };
        let creates = matches!(request, Request::CreateSegment { .. });
        let asking = async move {
            // The link to a node that was reported just now is a moment from being up.
            while !link.is_connected() {
                tokio::time::sleep(CONNECT_POLL).await;
            }
            link.call(request).await
        };
        tokio::task::spawn_local(async move {
            match timeout(ANSWER_LIMIT, asking).await {
                Ok(Ok(Response::SegmentCreated)) => {
                    tracing::info!(%segment, %node, "segment.create");
                    on_created();
                }
                Ok(Ok(Response::SegmentRemoved)) => tracing::info!(%segment, %node, "segment.remove"),
                other if creates => tracing::warn!(%segment, %node, ?other, "segment.create"),
                other => tracing::debug!(%segment, %node, ?other, "segment.remove"),
            }
        });
    }

    /// Tells the control process what is left of an operator's order.
    pub(crate) fn wish(&self, node: String, wish: &DesiredState) {
        let wish = match wish {
            DesiredState::Keep => DesiredNodeState::Keep,
            DesiredState::Replace(copies) => {
                DesiredNodeState::Replace(copies.iter().map(ToString::to_string).collect())
            }
            DesiredState::Drain => DesiredNodeState::Drain,
        };
        let control = self.control.borrow().clone();
        tokio::task::spawn_local(async move {
            if let Err(error) = control.wish(node, wish).await {
                // The holder's next look finds it again.
                tracing::debug!(%error, "control.set_desired_state");
            }
        });
    }

    /// The floor has so many pins. A command that has ordered a backtrack takes a further one, so that its order is found at once.
    pub(crate) fn note_pins(self: &Rc<FleetWatch>, count: usize) {
        // An answer that is on its way may be older than the order.
        if !self.is_control_asked.get() && self.pins_count.replace(count) < count {
            self.ask_control();
        }
    }

    fn ask_control(self: &Rc<FleetWatch>) {
        if !self.is_control_asked.replace(true) {
            let (control, weak) = (self.control.borrow().clone(), Rc::downgrade(self));
            tokio::task::spawn_local(async move {
                let told = control.storage().await;
                if let Some(watch) = weak.upgrade() {
                    watch.is_control_asked.set(false);
                    match told {
                        Ok(told) => watch.heard(told),
                        Err(error) => tracing::debug!(%error, "control.storage"),
                    }
                }
            });
        }
    }

    /// Whether every node is alive, is to keep its segments, and has reported that all of them count.
    fn are_nodes_in_order(&self) -> bool {
        let reports = &self.fleet.borrow().segments;
        self.registry.borrow().iter().all(|node| {
            let is_intact = reports
                .get(&node.name)
                .is_some_and(|all| all.values().all(|segment| segment.vouches));
            node.is_alive && node.wish == DesiredNodeState::Keep && is_intact
        })
    }

    /// Asks every node, but for those that have not answered yet.
    fn ask_nodes(self: &Rc<FleetWatch>) {
        for (name, node) in self.watched.borrow_mut().iter_mut() {
            if !std::mem::replace(&mut node.is_asked, true) {
                tokio::task::spawn_local(ask_node(
                    Rc::downgrade(self),
                    name.clone(),
                    node.link.clone(),
                    self.volume.get(),
                ));
            }
        }
    }

    /// Keeps a connection to every node, wherever it listens now.
    fn heard(&self, told: message::Roster) {
        let (mut watched, mut fleet) = (self.watched.borrow_mut(), self.fleet.borrow_mut());
        watched.retain(|name, node| {
            told.nodes
                .iter()
                .any(|known| known.name == *name && known.address == node.address)
        });
        fleet.segments.retain(|name, _| watched.contains_key(name));
        for message::StorageNode { name, address, .. } in &told.nodes {
            watched.entry(name.clone()).or_insert_with(|| Watched {
                address: address.clone(),
                link: Rc::new(NodeLink::start(&self.caller, name, address, Rc::default(), |_| ())),
                is_asked: false,
            });
        }
        fleet.control = Some(ControlReport {
            received_at: self.now(),
            nodes: told.nodes.iter().filter_map(storage_node).collect(),
            replace_after: told.replace_after_ms.map(Duration::from_millis),
            heat: told.heat.as_ref().map(rebalancing_limits),
            retention_seconds: told.retention_seconds,
        });
        self.backtrack.set(told.backtrack);
        self.backup_hold.set(told.backup_hold);
        self.global_revision
            .send_if_modified(|known| std::mem::replace(known, told.global_revision) != *known);
        self.registry.replace(told.nodes);
        self.reported.notify_one();
    }
}

/// Whether a node with a copy of the volume is about to run out of disk.
pub fn is_short_of_room(nodes: &[message::StorageNode], descriptor: &VolumeDescriptor) -> bool {
    let mut short = nodes
        .iter()
        .filter_map(storage_node)
        .filter(StorageNode::is_short_of_room);
    short.any(|node| descriptor.listed().any(|copy| copy.node == node.name))
}

async fn ask_node(watch: Weak<FleetWatch>, name: String, link: Rc<NodeLink>, volume: Option<VolumeId>) {
    let request = volume.map_or(Request::Status, |volume| Request::VolumeStatus { volume });
    let answer = timeout(ANSWER_LIMIT, link.call(request)).await;
    let Some(watch) = watch.upgrade() else { return };
    // A node that has moved meanwhile has another link.
    if let Some(node) = watch.watched.borrow_mut().get_mut(&name)
        && Rc::ptr_eq(&node.link, &link)
    {
        node.is_asked = false;
        let segments = &mut watch.fleet.borrow_mut().segments;
        if let Ok(Ok(Response::Status(status))) = answer
            && volume.is_none_or(|asked| watch.volume.get() == Some(asked))
        {
            let reports = status.segments.iter().map(|status| (status.segment, report(status)));
            segments.insert(name, reports.collect());
        } else {
            segments.remove(&name);
        }
    }
}

fn report(status: &SegmentStatus) -> SegmentReport {
    SegmentReport {
        volume: status.volume,
        vouches: status.vouches,
        layer_bytes: status.layer_bytes,
        copied_bytes: status.copied_bytes,
        copied_bytes_expected: status.copied_bytes_expected,
    }
}

fn rebalancing_limits(settings: &message::RebalancingSettings) -> RebalancingLimits {
    RebalancingLimits {
        free_percent_min: settings.free_percent_min,
        slow_factor: settings.slow_factor,
        slow_after: Duration::from_secs(settings.slow_seconds),
        pause: Duration::from_secs(settings.pause_seconds),
    }
}

/// A node, as placement understands it. One whose entry makes no sense is left alone.
pub fn storage_node(node: &message::StorageNode) -> Option<StorageNode> {
    let wish = match &node.wish {
        DesiredNodeState::Keep => DesiredState::Keep,
        DesiredNodeState::Replace(copies) => {
            DesiredState::Replace(copies.iter().filter_map(|copy| copy.parse().ok()).collect())
        }
        DesiredNodeState::Drain => DesiredState::Drain,
    };
    Some(StorageNode {
        name: node.name.clone(),
        zone: node.zone.parse().ok()?,
        address: node.address.clone(),
        is_alive: node.is_alive,
        is_overdue: node.is_overdue,
        wish,
        disk_used_bytes: node.disk_used_bytes,
        disk_total_bytes: node.disk_total_bytes,
        held_bytes: node.held_bytes,
        sync_time: node.sync_us.map(Duration::from_micros),
        location: node.location.as_ref().and_then(location),
    })
}

/// A node's location, as placement understands it.
pub fn location(location: &message::NodeLocation) -> Option<Location> {
    Some(Location {
        host: location.host.clone(),
        zone: location.zone.parse().ok()?,
        disk: location.disk.clone(),
    })
}
