//! The simulated nodes by number, name and zone.

use quorum::COPIES_COUNT;
use units::{VolumeId, Zone};
use volume::placement::StorageNode;

/// Nodes of two in each zone; with spares there are three.
pub(crate) const NODES: usize = COPIES_COUNT;

pub(crate) const SPARES: usize = Zone::ALL.len();

/// The zone of a node: two in each, then the spares.
pub(crate) fn zone_of(node: usize) -> usize {
    if node < NODES { node / 2 } else { node - NODES }
}

pub(crate) fn node_name(node: usize) -> String {
    format!("storage-{}", node + 1)
}

/// The node of a name.
pub(crate) fn node_named(name: &str) -> usize {
    let number = name
        .strip_prefix("storage-")
        .and_then(|number| number.parse::<usize>().ok());
    number.expect("every name is made of a number") - 1
}

/// A node that is well.
pub(crate) fn storage_node(node: usize) -> StorageNode {
    StorageNode::new(node_name(node), Zone::ALL[zone_of(node)], String::new())
}

/// Which writer, in the order of their beginnings. A node is a plain number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct WriterId(pub(crate) usize);

/// The volume that the writers write.
pub(crate) const VOLUME: VolumeId = VolumeId::from_bytes([7; 16]);
/// Forks of one history, those that are given up included.
pub(crate) const FORKS_MAX: usize = 6;

pub(crate) fn fork_volume(number: u8) -> VolumeId {
    VolumeId::from_bytes([100 + number; 16])
}
