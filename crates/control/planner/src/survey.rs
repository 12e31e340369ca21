//! Confirms write quorums from the storage nodes' answers, as they arrive.
//!
//! Invariants:
//! - Only a segment whose node has answered counts towards a quorum.
//! - The verdict is positive as soon as enough nodes have answered. It never waits for a slow node that is not needed.

use std::collections::BTreeSet;

use units::SegmentId;
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;

use crate::refusal::Refusal;

/// One round of questions to the storage nodes.
#[derive(Clone, Debug)]
pub struct QuorumSurvey {
    groups: Vec<GroupDescriptor>,
    /// The nodes whose answers are outstanding.
    pending: BTreeSet<String>,
    /// The segments that can acknowledge writes, without those of `leaving`.
    voting: BTreeSet<SegmentId>,
    /// The node that a planned step is about to stop.
    leaving: Option<String>,
}

impl QuorumSurvey {
    /// Asks these nodes whether every protection group of the volumes has a write quorum.
    pub fn new(volumes: &[VolumeDescriptor], nodes: impl IntoIterator<Item = String>) -> QuorumSurvey {
        QuorumSurvey {
            groups: volumes.iter().flat_map(|volume| volume.groups.clone()).collect(),
            pending: nodes.into_iter().collect(),
            voting: BTreeSet::new(),
            leaving: None,
        }
    }

    /// Asks instead whether the groups in which this node may vote have a write quorum without it.
    pub(crate) fn without(mut self, node: &str) -> QuorumSurvey {
        let has_node = |group: &GroupDescriptor| group.all_members().iter().any(|member| member.node == node);
        self.groups.retain(has_node);
        self.leaving = Some(node.to_owned());
        self
    }

    /// The nodes whose answers are outstanding.
    pub fn pending(&self) -> impl Iterator<Item = &str> {
        self.pending.iter().map(String::as_str)
    }

    /// The segments that are known to acknowledge writes.
    pub fn voting(&self) -> &BTreeSet<SegmentId> {
        &self.voting
    }

    /// Records which of a node's segments can acknowledge writes. `None` means that the node did not answer.
    pub fn note_answer(&mut self, node: &str, voting: Option<BTreeSet<SegmentId>>) {
        assert!(self.pending.remove(node), "each node is asked once");
        match voting {
            None => {}
            // A group in which the node has no vote loses nothing with it.
            Some(voting) if self.leaving.as_deref() == Some(node) => self
                .groups
                .retain(|group| !group.membership().segments().is_disjoint(&voting)),
            Some(voting) => self.voting.extend(voting),
        }
    }

    /// The result, or `None` while it depends on outstanding answers.
    pub fn verdict(&self) -> Option<Result<(), Refusal>> {
        let is_writable = |group: &GroupDescriptor| group.membership().writable(&self.voting);
        if self.groups.iter().all(is_writable) {
            return Some(Ok(()));
        }
        self.pending.is_empty().then(|| Err(self.refusal()))
    }

    fn refusal(&self) -> Refusal {
        let members = self.groups.iter().flat_map(GroupDescriptor::all_members);
        let missing = members.filter(|member| !self.voting.contains(&member.segment));
        let mut missing: BTreeSet<String> = missing.map(|member| member.node).collect();
        missing.retain(|node| Some(node) != self.leaving.as_ref());
        let unavailable = missing.into_iter().collect();
        match self.leaving.clone() {
            Some(node) => Refusal::QuorumAtRisk { node, unavailable },
            None => Refusal::NoWriteQuorum { unavailable },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{NODES, answer, volume};

    fn survey() -> QuorumSurvey {
        QuorumSurvey::new(&[volume()], NODES.map(str::to_owned))
    }

    #[test]
    fn four_answers_confirm_the_quorum_without_waiting_for_the_others() {
        let mut survey = survey();
        answer(&mut survey, &["s1", "s2", "s3"], &["s4"]);
        assert_eq!(survey.verdict(), None);
        answer(&mut survey, &["s6"], &[]);
        assert_eq!(survey.verdict(), Some(Ok(())));
    }

    #[test]
    fn silent_nodes_and_segments_without_a_vote_do_not_count() {
        let mut survey = survey();
        answer(&mut survey, &["s1", "s2", "s3"], &["s4", "s5"]);
        survey.note_answer("s6", Some(BTreeSet::new()));
        let unavailable = ["s4", "s5", "s6"].map(str::to_owned).to_vec();
        assert_eq!(survey.verdict(), Some(Err(Refusal::NoWriteQuorum { unavailable })));
    }

    #[test]
    fn a_leaving_node_is_needed_unless_it_is_known_not_to_vote() {
        let mut others = survey().without("s1");
        answer(&mut others, &["s2", "s3", "s4"], &["s5", "s6"]);
        let at_risk = Some(Err(Refusal::QuorumAtRisk {
            node: "s1".into(),
            unavailable: vec!["s5".into(), "s6".into()],
        }));
        let (mut voting, mut silent, mut damaged) = (others.clone(), others.clone(), others);
        answer(&mut voting, &["s1"], &[]);
        assert_eq!(voting.verdict(), at_risk);
        answer(&mut silent, &[], &["s1"]);
        assert_eq!(silent.verdict(), at_risk);
        damaged.note_answer("s1", Some(BTreeSet::new()));
        assert_eq!(damaged.verdict(), Some(Ok(())));
        assert_eq!(survey().without("spare").verdict(), Some(Ok(())));
    }
}
