//! Brings a descriptor from a recovered metadata store up to date with what the volume's segments know.
//!
//! A segment learns a timeline only after it was recorded, and its group's members before it acknowledges log under them. Every read
//! quorum intersects every write quorum. So if a read quorum of a list still reports that list, no later one has counted alone.
//!
//! Invariant: a group that the segments do not confirm keeps its entry, and marks the descriptor as unverified.

use std::collections::{BTreeMap, BTreeSet};

use quorum::{COPIES_COUNT, READ_QUORUM};
use timeline::Path;
use units::{GroupId, SegmentId};
use wire_format::Member;

use crate::descriptor::{GroupDescriptor, MemberDescriptor, VolumeDescriptor};

/// What one segment reports.
#[derive(Clone, Debug)]
pub struct Witness {
    /// The segment.
    pub segment: SegmentId,
    /// Its group.
    pub group: GroupId,
    /// It is whole and has lost nothing.
    pub votes: bool,
    /// It has log.
    pub is_written: bool,
    /// The members of its group: those of both lists during a membership change.
    pub members: Vec<Member>,
}

/// Returns the descriptor, and the groups that could not be confirmed. `path` is the latest one that a voting segment knows.
pub fn reconcile(
    stored: &VolumeDescriptor,
    path: Option<&Path>,
    witnesses: &[Witness],
) -> (VolumeDescriptor, Vec<GroupId>) {
    let (mut next, mut unverified) = (stored.clone(), Vec::new());
    if let Some(path) = path.filter(|path| stored.last().is_none_or(|last| last.epoch < path.epoch())) {
        let pairs = stored.timelines.iter().zip(path.branches());
        let shared = pairs
            .take_while(|(known, branch)| (known.epoch, known.branch) == (branch.epoch, branch.parent.lsn))
            .count();
        next.timelines.truncate(shared);
        for branch in &path.branches()[shared..] {
            next = next.opened_by(branch.epoch, branch.parent.lsn);
        }
    }
    let mut by_group: BTreeMap<u32, Vec<&Witness>> =
        stored.groups.iter().map(|group| (group.group, Vec::new())).collect();
    for witness in witnesses {
        by_group.entry(witness.group.raw()).or_default().push(witness);
    }
    for (number, witnesses) in by_group {
        let absent = GroupDescriptor {
            group: number,
            membership_version: 0,
            members: Vec::new(),
            joining: None,
        };
        let (index, known) = (number as usize, stored.groups.get(number as usize));
        match confirm(known.unwrap_or(&absent), &witnesses) {
            Some(group) if known.is_some() => next.groups[index] = group,
            Some(group) if index == next.groups.len() => next.groups.push(group),
            // An attempt to add a group can leave empty segments.
            _ if known.is_none() && !witnesses.iter().any(|witness| witness.is_written) => {}
            _ => unverified.push(GroupId::from_raw(number)),
        }
    }
    next.is_unverified = !unverified.is_empty();
    (next, unverified)
}

/// The group's present entry, if the segments establish it.
fn confirm(stored: &GroupDescriptor, witnesses: &[&Witness]) -> Option<GroupDescriptor> {
    let listed = BTreeSet::from_iter(stored.all_members().iter().map(|member| member.segment));
    let mut by_list: BTreeMap<BTreeSet<SegmentId>, Vec<&Witness>> = BTreeMap::new();
    for witness in witnesses.iter().filter(|witness| witness.votes) {
        by_list
            .entry(witness.members.iter().map(|member| member.segment).collect())
            .or_default()
            .push(witness);
    }
    let mut agreed = Vec::from_iter(by_list.iter().filter(|(_, reporters)| READ_QUORUM <= reporters.len()));
    agreed.sort_by_key(|(_, reporters)| reporters.len());
    let (list, reporters) = agreed.pop()?;
    // Three segments that were replaced outright still agree with each other.
    if agreed.last().is_some_and(|(_, others)| others.len() == reporters.len()) {
        return None;
    }
    // So a bare read quorum counts only if no segment hints at a later list, and the stored list has not left it behind.
    let is_known = |segment: &SegmentId| list.contains(segment) || listed.contains(segment);
    let is_left_behind = !listed.is_empty() && reporters.iter().all(|one| !listed.contains(&one.segment));
    if reporters.len() == READ_QUORUM && (is_left_behind || !by_list.keys().flatten().all(is_known)) {
        return None;
    }
    let mut members = Vec::from_iter(reporters[0].members.iter().map(describe));
    if *list != listed && COPIES_COUNT < members.len() {
        // A change that has not ended is undone, because everything was counted on the old list too. Three of the reporters must
        // remain without the segment that was to leave, unless the new one shows that it cannot have replaced it.
        let is_copying = |segment| {
            witnesses
                .iter()
                .any(|one| one.segment == segment && !one.votes && !one.is_written)
        };
        let is_unfinished = |segment| READ_QUORUM < reporters.len() || is_copying(segment);
        members.retain(|member| listed.contains(&member.segment) || !is_unfinished(member.segment));
    }
    let group = match members.iter().map(|member| member.segment).collect::<BTreeSet<_>>() {
        segments if segments == listed => stored.clone(),
        segments if segments.len() == COPIES_COUNT => stored.with_one_list(in_places_of(&stored.members, members)),
        _ => return None,
    };
    group
        .membership()
        .fenced(&reporters.iter().map(|witness| witness.segment).collect())
        .then_some(group)
}

/// Segments keep their places in the list, which abandoned volumes follow. A new one takes a free place, if possible that of its like.
fn in_places_of(before: &[MemberDescriptor], mut members: Vec<MemberDescriptor>) -> Vec<MemberDescriptor> {
    members.sort_by_key(|member| member.zone);
    let mut placed = Vec::new();
    for old in before {
        let fit = |new: &MemberDescriptor| {
            let is_new = before.iter().all(|other| other.segment != new.segment);
            (
                new.segment == old.segment,
                is_new,
                new.kind == old.kind,
                new.zone == old.zone,
            )
        };
        let best = (0..members.len()).max_by_key(|index| fit(&members[*index]));
        placed.extend(best.map(|index| members.remove(index)));
    }
    placed.extend(members);
    placed
}

fn describe(member: &Member) -> MemberDescriptor {
    MemberDescriptor {
        segment: member.segment,
        node: member.node.clone(),
        address: member.address.clone(),
        zone: member.zone,
        kind: member.kind,
    }
}

#[cfg(test)]
mod tests {
    use units::{EngineId, Epoch, Lsn, SegmentKind, VolumeId, Zone};

    use super::*;
    use crate::{creation, placement};

    fn member(letter: char) -> Member {
        Member {
            segment: SegmentId::from_bytes([letter as u8; 16]),
            node: letter.to_string(),
            address: String::new(),
            zone: Zone::ALL[letter as usize % 3],
            kind: SegmentKind::Full,
        }
    }

    fn stored() -> VolumeDescriptor {
        let members = "ABCDEF".chars().map(|letter| describe(&member(letter))).collect();
        creation::descriptor(VolumeId::from_bytes([1; 16]), EngineId::POSTGRESQL_15, members)
    }

    /// Each report names a group, some segments and their list. A small letter is a segment that is still copying.
    fn witnesses(reports: &[(u32, &str, &str)]) -> Vec<Witness> {
        let each = reports.iter().flat_map(|(group, segments, list)| {
            segments.chars().map(|letter| Witness {
                segment: member(letter.to_ascii_uppercase()).segment,
                group: GroupId::from_raw(*group),
                votes: letter.is_uppercase(),
                is_written: letter.is_uppercase(),
                members: list.chars().map(member).collect(),
            })
        });
        each.collect()
    }

    fn lists(reports: &[(u32, &str, &str)]) -> Option<String> {
        let (next, unverified) = reconcile(&stored(), None, &witnesses(reports));
        unverified
            .is_empty()
            .then(|| next.listed().map(|member| member.node.as_str()).collect())
    }

    #[test]
    fn lost_timelines_are_taken_from_the_segments() {
        let opened =
            |before: VolumeDescriptor, epoch| before.opened_by(Epoch::from_raw(epoch), Lsn::from_raw(100 * epoch));
        let (actual, witnesses) = (
            [3, 7].into_iter().fold(stored(), opened),
            witnesses(&[(0, "ABC", "ABCDEF")]),
        );
        assert_eq!(reconcile(&stored(), actual.path().ok().as_ref(), &witnesses).0, actual);
        assert_eq!(reconcile(&actual, stored().path().ok().as_ref(), &witnesses).0, actual);
    }

    #[test]
    fn a_read_quorum_establishes_the_members() {
        assert_eq!(lists(&[(0, "ACG", "ACDEFG"), (0, "B", "ABCDEF")]).unwrap(), "AGCDEF");
        assert_eq!(lists(&[(0, "ABCG", "ABCGHI"), (0, "DEF", "ABCDEF")]).unwrap(), "ABCGHI");
        assert_eq!(lists(&[(0, "ABC", "ABCGHI"), (0, "DEF", "ABCDEF")]), None);
        assert_eq!(lists(&[(0, "AG", "ABCGHI"), (0, "DEF", "ABCDEF")]), None);
        assert_eq!(lists(&[(0, "AB", "ABCDEF"), (0, "XYZ", "ABCXYZ")]), None);
        assert_eq!(lists(&[(0, "ABc", "ABCDEF")]), None);
    }

    #[test]
    fn an_unfinished_change_is_undone() {
        assert_eq!(lists(&[(0, "ABCD", "ABCDEFG")]).unwrap(), "ABCDEF");
        assert_eq!(lists(&[(0, "ABCg", "ABCDEFG")]).unwrap(), "ABCDEF");
        assert_eq!(
            lists(&[(0, "ABC", "ABCDEFG")]),
            None,
            "the four others may have finished it"
        );
    }

    #[test]
    fn a_lost_group_is_added() {
        let lead = (0, "ABC", "ABCDEF");
        assert_eq!(lists(&[lead, (1, "KLM", "KLMNOP")]).unwrap().len(), 12);
        assert_eq!(lists(&[lead, (1, "kl", "KLMNOP")]).unwrap(), "ABCDEF");
        assert_eq!(lists(&[lead, (1, "KL", "KLMNOP")]), None);
    }

    #[test]
    fn an_unverified_volume_has_no_strays() {
        let (next, _) = reconcile(&stored(), None, &[]);
        assert_eq!(placement::strays(&next, [((), member('G').segment)], |_| false), []);
    }
}
