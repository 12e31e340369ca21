//! Decides when the volume is full, so that the server refuses growth while the storage nodes still accept log.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use units::disk_reserve_bytes;

use crate::VolumeDescriptor;
use crate::nodes::StorageNode;

const INTERVAL: Duration = Duration::from_millis(50);
/// The nodes' reports of their free space may lack the log of this period.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// The state of one writer.
#[derive(Default, Debug)]
pub struct Space {
    /// Recent times, each with the bytes that had been sent to all nodes by then.
    sent: VecDeque<(Duration, u64)>,
}

impl Space {
    /// Whether [`Space::is_full`] should be asked again.
    pub fn is_due(&self, now: Duration) -> bool {
        self.sent.back().is_none_or(|(at, _)| *at + INTERVAL <= now)
    }

    /// Whether a protection group needs a node for its write quorum that is down to its reserve.
    pub fn is_full(
        &mut self,
        volume: &VolumeDescriptor,
        nodes: &[StorageNode],
        sent_bytes: u64,
        now: Duration,
    ) -> bool {
        self.sent.retain(|(at, _)| now < *at + REPORT_DELAY);
        self.sent.push_back((now, sent_bytes));
        // All nodes may share one disk.
        let unreported = sent_bytes - self.sent[0].1;
        let is_full = |node: &StorageNode| {
            node.is_alive
                && node
                    .free_bytes()
                    .is_some_and(|free| free < disk_reserve_bytes(node.disk_total_bytes) + unreported)
        };
        if !nodes.iter().any(is_full) {
            return false;
        }
        volume.groups.iter().any(|group| {
            let segments = |is_wanted: &dyn Fn(&StorageNode) -> bool| {
                let members = group.all_members().into_iter();
                let wanted =
                    members.filter(|member| nodes.iter().any(|node| node.name == member.node && is_wanted(node)));
                BTreeSet::from_iter(wanted.map(|member| member.segment))
            };
            let (membership, alive) = (group.membership(), segments(&|node| node.is_alive));
            membership.writable(&alive) && !membership.writable(&(&alive - &segments(&is_full)))
        })
    }
}
