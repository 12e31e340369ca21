//! Placement planning, which visits every group and therefore runs outside the thread that ships WAL.

use std::collections::BTreeSet;
use std::sync::Arc;

use units::SegmentKind;

use crate::descriptor::VolumeDescriptor;
use crate::placement::{self, Lost, Plan, Replacement, StorageNode};
use crate::spreading;

/// Copies that are being made at once.
pub const CHANGES_MAX: usize = 4;

/// Everything on which a placement depends.
#[derive(Debug)]
pub struct PlacementInputs {
    pub(super) descriptor: Arc<VolumeDescriptor>,
    pub(super) nodes: Vec<StorageNode>,
    /// The nodes that answer this instance.
    pub(super) reached: BTreeSet<String>,
    pub(super) lost: Lost,
}

/// The segments that ought to move.
#[derive(Debug)]
pub struct Placement {
    pub(super) inputs: PlacementInputs,
    pub(super) repairs: Plan,
    /// The first moves that spread groups, each with the new segment's kind and the reason. There are none while a repair is due.
    pub(super) spreading: Vec<(Replacement, SegmentKind, &'static str)>,
}

/// How far the latest placement has got.
#[derive(Debug)]
pub(super) enum Planning {
    NotBegun,
    Running,
    /// The placement stays valid until its inputs change.
    Done(Box<Placement>),
}

impl PlacementInputs {
    /// Computes the placement, in time proportional to groups times nodes.
    pub fn plan(self) -> Placement {
        let repairs = placement::plan(&self.descriptor, &self.nodes, &self.lost);
        // The control process may hear a node that this instance has not reached. It is no target, and its disk does not count yet.
        let mut nodes = self.nodes.clone();
        nodes.retain(|node| !node.is_alive || self.reached.contains(&node.name));
        let spreading = spreading::moves(&self.descriptor, &nodes, &self.lost.copies)
            .take(if repairs.replacements.is_empty() {
                CHANGES_MAX
            } else {
                0
            })
            .map(|chosen| {
                let replacement = Replacement {
                    group: chosen.group,
                    leaving: chosen.leaving,
                    to: chosen.to.clone(),
                    is_reversible: false,
                };
                (replacement, chosen.kind, chosen.why)
            })
            .collect();
        Placement {
            inputs: self,
            repairs,
            spreading,
        }
    }

    /// Whether the same segments must move, and the same nodes may take them. Measurements change all the time, and count only
    /// where they cross a threshold.
    pub(super) fn is_equivalent_to(&self, other: &PlacementInputs) -> bool {
        let relevant = |node: &StorageNode| {
            let unmeasured = StorageNode {
                disk_used_bytes: 0,
                held_bytes: 0,
                sync_time: None,
                ..node.clone()
            };
            (unmeasured, node.takes_its_own(), node.is_short_of_room())
        };
        Arc::ptr_eq(&self.descriptor, &other.descriptor)
            && self.reached == other.reached
            && self.lost == other.lost
            && self.nodes.iter().map(relevant).eq(other.nodes.iter().map(relevant))
    }
}
