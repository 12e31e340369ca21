//! The faults of the regions, and their operators' orders.

use global_state::{Intent, Refusal};

use super::GlobalWorld;
use super::network::RegionId;
use crate::checker::Violation;
use crate::names::NODES;

impl GlobalWorld {
    pub(super) fn inject_fault(&mut self) -> Result<(), Violation> {
        let random = &mut self.random;
        let (at, node) = (RegionId::any(random), random.below(NODES as u64) as usize);
        // Transfers are short, and would otherwise hardly ever be interrupted.
        let is_transferring = self.regions[at].checkpoint.is_some();
        if !random.chance(if is_transferring {
            120
        } else {
            self.conditions.fault_rate
        }) {
            return Ok(());
        }
        let duration_ms_max = if !is_transferring && random.chance(300) {
            2000
        } else {
            300
        };
        let (region, until) = (&mut self.regions[at], self.now + random.millis(10, duration_ms_max));
        match random.below(12) {
            0 | 1 => self.instances.retain(|instance| instance.region != at),
            2 => {
                let paused = self.instances.iter_mut().filter(|instance| instance.region == at);
                paused.for_each(|instance| instance.paused_until = until);
                self.start_instance(at)?;
            }
            3 => self.start_instance(at)?,
            4 | 5 => region.storage.nodes[node].crash(until, random),
            6 => region.storage.nodes[node].resumes_at = until,
            7 => {
                // With one of these nodes in each zone, flushes reach some segments and no quorum.
                let slow = region.storage.nodes.iter_mut().skip(node % 2).step_by(2);
                slow.for_each(|node| node.resumes_at = until);
            }
            8 => {
                region
                    .storage
                    .nodes
                    .iter_mut()
                    .for_each(|node| node.crash(until, random));
                region.down_until = until;
                self.instances.retain(|instance| instance.region != at);
            }
            9 => {
                for other in at.others() {
                    self.network.cut(at, other, until);
                    self.network.cut(other, at, until);
                }
            }
            _ => self.network.cut(at, RegionId::any(random), until),
        }
        Ok(())
    }

    /// Orders come at any time, whether or not their target is ready.
    pub(super) fn give_order(&mut self) {
        let region = &mut self.regions[RegionId::any(&mut self.random)];
        let intent = match self.random.below(1000) {
            0..18 => Intent::Switchover(RegionId::any(&mut self.random).name()),
            18..23 if self.conditions.has_failovers && region.volume.is_some() => Intent::Failover,
            23..50 => {
                self.report.cancels += u64::from(region.record.cancel_switchover());
                return;
            }
            _ => return,
        };
        let outcome = region.record.request(intent);
        assert!(
            matches!(outcome, Ok(()) | Err(Refusal::Busy | Refusal::NotPrimary(_))),
            "{outcome:?}"
        );
    }
}
