//! The receiving end of the stream from another region's storage nodes.
//!
//! [`Replication`] is connected to every node that has a full segment of the source, and subscribes at one segment of each group that
//! is being written. The other full segments of group 0 report the durable LSN, which shows when the sending one falls behind.
//!
//! Invariants:
//! - Flushes are returned whole, in order and once, exactly as the source's writer cut them.
//! - The buffered batches lie within one window of LSNs, which always includes all parts of the next flush.

mod connection;
mod group;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use timeline::Path;
use units::{GroupId, Lsn, SegmentId, SegmentKind};
use wire_format::stream::{Command, Update, Window};
use wire_format::{Batch, EncodedBatch, Refusal};

use crate::descriptor::{DescriptorError, MemberDescriptor, VolumeDescriptor};
use crate::flush::{FlushParts, Share};
use connection::Connection;
pub use group::Fault;
use group::{FollowedGroup, Subscription};

/// How often the shell calls [`Replication::tick`].
pub const TICK: Duration = Duration::from_millis(50);
/// The log that may be in flight or buffered. It allows about 120 MB/s at a round trip of 80 ms.
pub const WINDOW_BYTES: u64 = 16 << 20;

/// What the shell has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplicationEffect {
    /// Send a command on the node's current connection, in order.
    Send {
        /// The node's name.
        node: String,
        /// The command.
        command: Command,
    },
    /// Report that a segment is no longer used. Another one takes over.
    Abandoned {
        /// The segment.
        segment: SegmentId,
        /// The reason.
        fault: Fault,
    },
}

/// Why a stream cannot continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StreamError {
    /// The receiver has to copy page versions instead.
    #[error("the journals of the primary region no longer have the next flush")]
    Collected,
}

/// Assembles the flushes of a source volume from the batches of its groups.
#[derive(Debug)]
pub struct Replication {
    source: VolumeDescriptor,
    path: Path,
    window_bytes: u64,
    /// The end of the last flush that was returned.
    taken: Lsn,
    /// The highest LSN that a segment of group 0 has reported as durable.
    durable: Lsn,
    /// Group 0, and the groups that recent headers have named.
    groups: BTreeMap<GroupId, FollowedGroup>,
    connections: BTreeMap<String, Connection>,
}

impl Replication {
    /// Starts after the flush that ends at `after`. The shell then connects to the [nodes](Replication::nodes).
    pub fn new(source: &VolumeDescriptor, after: Lsn, window_bytes: u64) -> Result<Replication, DescriptorError> {
        Ok(Replication {
            path: source.path()?,
            source: source.clone(),
            window_bytes,
            taken: after,
            durable: Lsn::ZERO,
            groups: BTreeMap::from([(GroupId::LEAD, FollowedGroup::new(after))]),
            connections: BTreeMap::new(),
        })
    }

    /// Continues with a later descriptor of the same volume. What has arrived was durable, so every later path includes it.
    pub fn set_source(
        &mut self,
        source: &VolumeDescriptor,
        effects: &mut Vec<ReplicationEffect>,
    ) -> Result<(), DescriptorError> {
        let path = source.path()?;
        if source.volume != self.source.volume || !path.branches().starts_with(self.path.branches()) {
            let what = "it does not continue the history that is being received";
            return Err(DescriptorError::Malformed(what.to_owned()));
        }
        if *source != self.source {
            (self.source, self.path) = (source.clone(), path);
            for node in Vec::from_iter(self.connections.keys().cloned()) {
                self.follow(&node, effects);
            }
        }
        Ok(())
    }

    /// The nodes to which the shell keeps a connection, with their recorded addresses.
    pub fn nodes(&self) -> BTreeMap<&str, &str> {
        let full = self.source.listed().filter(|member| member.kind == SegmentKind::Full);
        full.map(|member| (member.node.as_str(), member.address.as_str()))
            .collect()
    }

    /// Whether a node with a full segment of group 0 is being heard.
    pub fn is_connected(&self, now: Duration) -> bool {
        let segments = self.full_segments(GroupId::LEAD);
        segments.iter().any(|member| self.is_heard(now, &member.node))
    }

    /// A new connection to the node is open.
    pub fn connected(&mut self, now: Duration, node: &str, effects: &mut Vec<ReplicationEffect>) {
        self.disconnected(node);
        self.connections.insert(node.to_owned(), Connection::new(now));
        self.follow(node, effects);
        self.tick(now, effects);
    }

    /// The connection has ended, and its subscriptions with it.
    pub fn disconnected(&mut self, node: &str) {
        self.connections.remove(node);
        self.groups.values_mut().for_each(|group| group.forget_node(node));
        self.check();
    }

    /// Bytes have arrived. A whole update can take long on a slow link, which is not silence.
    pub fn heard(&mut self, now: Duration, node: &str) {
        if let Some(connection) = self.connections.get_mut(node) {
            connection.heard_at = now;
        }
    }

    /// Takes the next update of the node's current connection.
    pub fn update(&mut self, now: Duration, node: &str, update: Update, effects: &mut Vec<ReplicationEffect>) {
        self.heard(now, node);
        self.durable = self.durable.max(update.durable);
        let mut faults = BTreeMap::new();
        for batch in &update.batches {
            if let Err(fault) = self.accept(now, batch) {
                faults.insert(batch.batch().group, fault);
            }
        }
        let refusals: BTreeMap<SegmentId, Refusal> = update.refusals.into_iter().collect();
        for id in Vec::from_iter(self.groups.keys().copied()) {
            let group = self.group_mut(id);
            // An update that the node made before it saw the subscription says nothing about it.
            if let Some(segment) = group.segment_at(node, update.commands_count) {
                let refused = refusals.get(&segment).cloned().map(Fault::Refused);
                let fault = faults.remove(&id).or(refused);
                if let Some(fault) = fault.or_else(|| group.note_drained(now, id, update.drained?)) {
                    self.abandon(now, id, fault, effects);
                }
            }
            self.subscribe(now, id, effects);
        }
        self.check();
    }

    /// Replaces silent segments, ends idle subscriptions and moves the window.
    pub fn tick(&mut self, now: Duration, effects: &mut Vec<ReplicationEffect>) {
        for id in Vec::from_iter(self.groups.keys().copied()) {
            let group = &self.groups[&id];
            if id != GroupId::LEAD && group.is_idle(now) {
                self.unsubscribe(id, effects);
                self.groups.remove(&id);
                continue;
            }
            let subscription = group.subscription.as_ref();
            let is_silent = subscription.is_some_and(|subscription| !self.is_heard(now, &subscription.node));
            // If no node is heard, the link is at fault, and another segment would only send the same batches again.
            if is_silent && self.choose(now, id).is_some() {
                self.abandon(now, id, Fault::Silent, effects);
            }
            self.subscribe(now, id, effects);
        }
        let subscriptions = self.groups.values().filter_map(|group| group.subscription.as_ref());
        let is_sending = |node: &str| subscriptions.clone().any(|subscription| subscription.node == node);
        let due = self.connections.iter();
        let due = due.filter(|(node, connection)| connection.is_window_old(now) || is_sending(node));
        for node in Vec::from_iter(due.map(|(node, _)| node.clone())) {
            self.advance(now, &node, effects);
        }
        self.check();
    }

    /// The next flush, once all its parts have arrived.
    pub fn take_flush(&mut self) -> Result<Option<FlushParts>, StreamError> {
        let Some(lead) = self.groups[&GroupId::LEAD].first()?.cloned() else {
            return Ok(None);
        };
        let header = lead
            .header
            .as_ref()
            .expect("a batch of group 0 is accepted only with a header");
        for id in &header.groups {
            if self.groups[id].first()?.is_none() {
                return Ok(None);
            }
        }
        let mut share = |id: GroupId| {
            let batch = self.group_mut(id).pop();
            assert_eq!(batch.end, lead.end, "the parts of a flush end together");
            Share {
                items: batch.items,
                elsewhere: batch.elsewhere,
            }
        };
        let flush = FlushParts {
            end: lead.end,
            boundary: header.boundary,
            lead: share(GroupId::LEAD),
            others: header.groups[1..].iter().map(|id| (*id, share(*id))).collect(),
            marks: header.marks.clone(),
            catalog: header.catalog.clone(),
            page_flags: header.page_flags.clone(),
            written_at_us: header.written_at_us,
        };
        self.taken = flush.end;
        self.check();
        Ok(Some(flush))
    }

    /// Buffers a batch that continues its group's chain, whichever segment has sent it.
    fn accept(&mut self, now: Duration, batch: &EncodedBatch) -> Result<(), Fault> {
        let batch = batch.batch();
        let Some(group) = self.groups.get(&batch.group).filter(|group| group.received < batch.end) else {
            return Ok(());
        };
        let (received, limit) = (group.received, self.window().limit);
        let follows = match batch.group {
            GroupId::LEAD => batch.previous.lsn == received && received < limit && has_valid_header(batch),
            // A group's chain may begin anywhere below its first batch, so the headers have to confirm it.
            _ => batch.previous.lsn <= received && batch.end <= limit && group.expects(batch.end),
        };
        if !follows || batch.volume != self.source.volume || !self.path.sees(batch.position()) {
            let batch = batch.position();
            return Err(Fault::BrokenChain { batch, after: received });
        }
        self.group_mut(batch.group).push(batch.clone());
        if let (GroupId::LEAD, Some(header)) = (batch.group, &batch.header) {
            for id in &header.groups {
                let group = self.groups.entry(*id).or_insert_with(|| FollowedGroup::new(received));
                group.note_named(now, received, batch.end);
            }
        }
        Ok(())
    }

    fn window(&self) -> Window {
        let received = self.groups[&GroupId::LEAD].received;
        Window {
            taken: self.taken,
            durable: self.durable.max(received),
            limit: self.taken.advanced_by(self.window_bytes).max(received),
        }
    }

    /// Subscribes at the next segment if the group needs one.
    fn subscribe(&mut self, now: Duration, id: GroupId, effects: &mut Vec<ReplicationEffect>) {
        if !self.groups[&id].needs_subscription(now, id) {
            return;
        }
        let Some(MemberDescriptor { segment, node, .. }) = self.choose(now, id) else {
            return;
        };
        self.advance(now, &node, effects);
        let after = self.groups[&id].received;
        let command_number = self.send(&node, Command::Subscribe { segment, after }, effects);
        self.group_mut(id).subscribe(Subscription {
            segment,
            node,
            command_number,
            behind_since: None,
        });
    }

    /// The group's full segments take turns, as far as their nodes are heard.
    fn choose(&self, now: Duration, id: GroupId) -> Option<MemberDescriptor> {
        let previous = self.groups[&id].last_chosen;
        let heard = self.full_segments(id).into_iter().filter(|member| {
            self.connections
                .get(&member.node)
                .is_some_and(|connection| connection.is_punctual(now))
        });
        heard.min_by_key(|member| (Some(member.segment) <= previous, member.segment))
    }

    fn abandon(&mut self, now: Duration, id: GroupId, fault: Fault, effects: &mut Vec<ReplicationEffect>) {
        if let Some(Subscription { segment, node, .. }) = self.unsubscribe(id, effects) {
            let segments = self.full_segments(id);
            self.group_mut(id).note_fault(now, node, &fault, &segments);
            effects.push(ReplicationEffect::Abandoned { segment, fault });
        }
    }

    fn unsubscribe(&mut self, id: GroupId, effects: &mut Vec<ReplicationEffect>) -> Option<Subscription> {
        let subscription = self.group_mut(id).subscription.take()?;
        self.send(&subscription.node, Command::Unsubscribe(subscription.segment), effects);
        Some(subscription)
    }

    fn follow(&mut self, node: &str, effects: &mut Vec<ReplicationEffect>) {
        let lead = self
            .full_segments(GroupId::LEAD)
            .into_iter()
            .find(|member| member.node == node);
        let (path, lead) = (self.path.clone(), lead.map(|member| member.segment));
        self.send(node, Command::Follow { path, lead }, effects);
    }

    fn advance(&mut self, now: Duration, node: &str, effects: &mut Vec<ReplicationEffect>) {
        let window = self.window();
        if self.connection_mut(node).move_window(now, window) {
            self.send(node, Command::Advance(window), effects);
        }
    }

    /// Returns the command's number on its connection, from one.
    fn send(&mut self, node: &str, command: Command, effects: &mut Vec<ReplicationEffect>) -> u64 {
        let connection = self.connection_mut(node);
        connection.commands_count += 1;
        let node = node.to_owned();
        effects.push(ReplicationEffect::Send { node, command });
        connection.commands_count
    }

    /// A group has none while the descriptor that adds it is still on its way.
    fn full_segments(&self, id: GroupId) -> Vec<MemberDescriptor> {
        let members = self.source.group(id).into_iter().flat_map(|group| group.all_members());
        members.filter(|member| member.kind == SegmentKind::Full).collect()
    }

    fn is_heard(&self, now: Duration, node: &str) -> bool {
        self.connections
            .get(node)
            .is_some_and(|connection| connection.is_heard(now))
    }

    fn group_mut(&mut self, id: GroupId) -> &mut FollowedGroup {
        self.groups
            .get_mut(&id)
            .expect("a group is followed while a flush needs it")
    }

    fn connection_mut(&mut self, node: &str) -> &mut Connection {
        self.connections
            .get_mut(node)
            .expect("commands go only to connected nodes")
    }

    fn check(&self) {
        assert!(
            self.taken <= self.groups[&GroupId::LEAD].received,
            "only what has arrived is taken"
        );
        if cfg!(test) || units::checks::are_thorough() {
            for group in self.groups.values() {
                group.check(self.window());
                let mut subscription = group.subscription.iter();
                assert!(
                    subscription.all(|subscription| self.connections.contains_key(&subscription.node)),
                    "a subscription ends with its connection"
                );
            }
        }
    }
}

/// Whether the shipper can take a flush with this batch's header.
fn has_valid_header(batch: &Batch) -> bool {
    batch.header.as_ref().is_some_and(|header| {
        let distinct = BTreeSet::from_iter(&header.groups);
        header.groups.first() == Some(&GroupId::LEAD)
            && distinct.len() == header.groups.len()
            && header.boundary <= batch.end
    })
}
