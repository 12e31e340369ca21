//! Where a storage node is added, and whether one may be removed.

use std::collections::BTreeSet;

use units::Zone;
use volume::VolumeDescriptor;

use crate::refusal::Refusal;

/// The zone with the fewest storage nodes, and the first of several. `nodes` has the zone of each existing node.
pub fn zone_for_new_node(nodes: &[Zone]) -> Zone {
    let nodes_count = |zone: &Zone| nodes.iter().filter(|of_node| *of_node == zone).count();
    Zone::ALL.into_iter().min_by_key(nodes_count).expect("there are zones")
}

/// Admits the removal of a node that no protection group lists, also not as the target of a replacement.
///
/// `volumes` has every volume that is kept, and is `None` while the first one is being created.
pub fn admit_removal(node: &str, volumes: Option<&[VolumeDescriptor]>) -> Result<(), Refusal> {
    let volumes = volumes.ok_or(Refusal::VolumeNotCreated)?;
    let members = volumes.iter().flat_map(VolumeDescriptor::listed);
    let on_node = members.filter(|member| member.node == node);
    let segments: BTreeSet<_> = on_node.map(|member| member.segment).collect();
    match segments.len() {
        0 => Ok(()),
        segments_count => Err(Refusal::StoresSegments {
            node: node.to_owned(),
            segments_count,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::volume;

    #[test]
    fn a_node_is_added_where_the_fewest_are() {
        assert_eq!(zone_for_new_node(&Zone::ALL), Zone::A);
        assert_eq!(zone_for_new_node(&[Zone::B]), Zone::A);
        assert_eq!(zone_for_new_node(&[Zone::B, Zone::A, Zone::B]), Zone::C);
    }

    #[test]
    fn only_a_node_that_is_known_to_store_nothing_is_removed() {
        let volumes = [volume()];
        assert_eq!(admit_removal("spare", Some(&volumes)), Ok(()));
        assert_eq!(admit_removal("spare", None), Err(Refusal::VolumeNotCreated));
        let refusal = Refusal::StoresSegments {
            node: "s1".into(),
            segments_count: 1,
        };
        assert_eq!(admit_removal("s1", Some(&volumes)), Err(refusal));
    }
}
