//! Which lost copies an opening replaces outright, since their group has no write quorum any more (`docs/internals/protocol.md`,
//! opening, step 4).
//!
//! Invariants are those of [`crate::placement`]. And: what is neither asked for nor overdue is never replaced, so that nodes
//! that merely start slowly keep their copies.

use std::collections::{BTreeMap, BTreeSet};

use units::{GroupId, SegmentId, Zone};

use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};
use crate::nodes::NodeIndex;
use crate::placement::{Lost, StorageNode, is_to_leave, spare};

/// A group's list of copies in which lost ones are replaced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rebuilt {
    /// The group.
    pub group: GroupId,
    /// The list: copies that are there, new ones, and lost ones that nobody can replace yet.
    pub members: Vec<MemberDescriptor>,
    /// Which of them are new, each with the copy whose place it is to take.
    pub new: BTreeMap<SegmentId, MemberDescriptor>,
}

/// What an opening can do for groups without a write quorum.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Outright {
    /// Groups that get a write quorum.
    pub rebuilt: Vec<Rebuilt>,
    /// Copies that ought to be replaced, but no node can take them: group, the node that they are on, and its zone.
    pub without_spare: Vec<(GroupId, String, Zone)>,
}

/// Groups whose useful copies are a read quorum, but no write quorum: which copies those are.
pub fn short_groups(
    descriptor: &VolumeDescriptor,
    mut is_useful: impl FnMut(&MemberDescriptor) -> bool,
) -> BTreeMap<GroupId, BTreeSet<SegmentId>> {
    let useful = |group: &GroupDescriptor| {
        let members = group.all_members();
        let useful = members.iter().filter(|member| is_useful(member));
        let useful: BTreeSet<SegmentId> = useful.map(|member| member.segment).collect();
        let membership = group.membership();
        let is_short = membership.fenced(&useful) && !membership.writable(&useful);
        is_short.then_some((GroupId::from_raw(group.group), useful))
    };
    descriptor.groups.iter().filter_map(useful).collect()
}

/// The lists with which groups that are `short` of copies can be written again, given which of their copies are useful.
/// `identity` makes the identities of new ones.
pub fn outright(
    descriptor: &VolumeDescriptor,
    nodes: &[StorageNode],
    lost: &Lost,
    short: &BTreeMap<GroupId, BTreeSet<SegmentId>>,
    mut identity: impl FnMut() -> SegmentId,
) -> Outright {
    let nodes = &NodeIndex::new(nodes);
    let mut loads = nodes.loads(descriptor);
    let mut plan = Outright::default();
    for (id, useful) in short {
        let Some(entry) = descriptor.group(*id) else {
            continue;
        };
        // Whatever was acknowledged while both lists counted is on either of them. The second stays if its new copy is whole.
        let may_stay = |member: &MemberDescriptor| entry.members.contains(member) || useful.contains(&member.segment);
        let joining = entry.joining.as_ref().filter(|joining| joining.iter().all(may_stay));
        let mut list = entry.with_one_list(joining.unwrap_or(&entry.members).clone());
        let mut new = BTreeMap::new();
        for at in 0..list.members.len() {
            let member = list.members[at].clone();
            if useful.contains(&member.segment) || !is_to_leave(&member, nodes, lost) {
                continue;
            }
            let is_lost = lost.copies.contains(&member.segment);
            let Some(to) = spare(&list, &member, nodes, is_lost, &loads) else {
                plan.without_spare.push((*id, member.node, member.zone));
                continue;
            };
            loads[to.number] += 1;
            let segment = identity();
            new.insert(segment, member.clone());
            list.members[at] = MemberDescriptor {
                segment,
                node: to.name.clone(),
                address: to.address.clone(),
                ..member
            };
        }
        let counting = useful.iter().chain(new.keys()).copied().collect();
        if list.membership().writable(&counting) {
            plan.rebuilt.push(Rebuilt {
                group: *id,
                members: list.members,
                new,
            });
        }
    }
    plan
}
