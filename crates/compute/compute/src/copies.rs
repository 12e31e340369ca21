//! Connections to the copies: to each node one for the log and one for reads, so that pages never queue behind log.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use node_link::Caller;
use tokio::sync::mpsc;
use units::{GroupId, SegmentId, SegmentKind, Zone};
use volume::VolumeDescriptor;
use wire_format::Member;

use crate::log_links::{LogEvent, LogLinks};
use crate::pages::ReadCopy;
use crate::read_links::ReadLinks;

/// All connections of one reign. Dropping them closes all.
pub(crate) struct Copies {
    pub(crate) log: LogLinks,
    pub(crate) reads: Vec<Rc<ReadCopy>>,
    pub(crate) read_links: ReadLinks,
    /// How often copies were added or removed.
    pub(crate) changes: u64,
    pub(crate) events: mpsc::UnboundedReceiver<LogEvent>,
    pub(crate) bytes_sent: Rc<Cell<u64>>,
}

impl Copies {
    /// Starts connecting to group 0's members.
    pub(crate) fn connect(members: &[Member], caller: &Caller) -> Copies {
        // Bounded by what the shipper has in flight: every event answers a message, or is one of a connection's two ends.
        let (sender, events) = mpsc::unbounded_channel();
        let bytes_sent = Rc::<Cell<u64>>::default();
        let mut copies = Copies {
            log: LogLinks::new(caller, sender, bytes_sent.clone()),
            reads: Vec::new(),
            read_links: ReadLinks::new(caller),
            changes: 0,
            events,
            bytes_sent,
        };
        copies.add(GroupId::LEAD, members);
        copies
    }

    /// Starts connecting to more members of a group; which of them are connected already.
    pub(crate) fn add(&mut self, group: GroupId, members: &[Member]) -> Vec<SegmentId> {
        self.changes += 1;
        let members = ring(members);
        for member in &members {
            if self.log.add(member) {
                self.reads.push(self.read_links.copy(group, member));
            }
        }
        let segments = members.into_iter().map(|member| member.segment);
        segments.filter(|segment| self.log.is_connected(*segment)).collect()
    }

    /// The copies of group 0 that have pages.
    pub(crate) fn of_lead_group(&self) -> Vec<Rc<ReadCopy>> {
        let reads = self
            .reads
            .iter()
            .filter(|copy| copy.group == GroupId::LEAD && copy.kind == SegmentKind::Full);
        reads.cloned().collect()
    }

    /// Forgets copies that belong to no group any more.
    pub(crate) fn remove(&mut self, gone: &BTreeSet<SegmentId>) {
        self.changes += 1;
        self.log.retain(|segment| !gone.contains(segment));
        self.reads.retain(|copy| !gone.contains(&copy.segment));
        self.read_links.keep(&self.reads);
    }

    /// Forgets copies that the descriptor does not name.
    pub(crate) fn keep_members(&mut self, descriptor: &VolumeDescriptor) {
        let members: BTreeSet<SegmentId> = descriptor.listed().map(|member| member.segment).collect();
        self.log.retain(|segment| members.contains(segment));
        self.reads.retain(|copy| members.contains(&copy.segment));
        self.read_links.keep(&self.reads);
    }
}

/// The members in an order in which neighbours stand in different zones: a reader that turns from one copy to the next leaves the
/// zone that has failed.
fn ring(members: &[Member]) -> Vec<&Member> {
    let mut counts: BTreeMap<Zone, usize> = BTreeMap::new();
    let mut ring: Vec<(usize, Zone, &Member)> = Vec::new();
    for member in members {
        let count = counts.entry(member.zone).or_default();
        ring.push((*count, member.zone, member));
        *count += 1;
    }
    ring.sort_by_key(|(count, zone, _)| (*count, *zone));
    ring.into_iter().map(|(_, _, member)| member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_stand_in_different_zones() {
        let member = |(number, zone): (u8, Zone)| Member {
            segment: SegmentId::from_bytes([number; 16]),
            node: format!("storage-{number}"),
            address: String::new(),
            zone,
            kind: units::SegmentKind::Full,
        };
        let zones = [Zone::A, Zone::A, Zone::B, Zone::B, Zone::C, Zone::C];
        let members: Vec<Member> = (1..).zip(zones).map(member).collect();
        let ring = ring(&members);
        let nodes: Vec<&str> = ring.iter().map(|member| member.node.as_str()).collect();
        assert_eq!(
            nodes,
            [
                "storage-1",
                "storage-3",
                "storage-5",
                "storage-2",
                "storage-4",
                "storage-6"
            ]
        );
    }
}
