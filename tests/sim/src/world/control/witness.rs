//! What the planner promises, checked whenever the agent acts on a decision.
//!
//! No planner can foresee a fault that strikes after it has observed. A decision is therefore wrong only if no moment during its
//! observations justified it. Other planned steps are no such excuse, because the planner knows of them.

use std::collections::BTreeSet;
use std::time::Duration;

use units::SegmentId;
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;

use super::ControlledWorld;
use super::instances::Phase;
use crate::checker::Violation;
use crate::outcome::Promise;

/// A writer that has acknowledged a commit so recently is committing.
const COMMIT_AGE_MAX: Duration = Duration::from_millis(50);

/// Which segments could acknowledge writes while the agent surveyed the storage nodes.
pub(super) struct Evidence {
    groups: Vec<GroupDescriptor>,
    at_some_time: BTreeSet<SegmentId>,
    throughout: BTreeSet<SegmentId>,
}

impl Evidence {
    pub(super) fn new(volume: &VolumeDescriptor, voting: BTreeSet<SegmentId>) -> Evidence {
        Evidence {
            groups: volume.groups.clone(),
            at_some_time: voting.clone(),
            throughout: voting,
        }
    }

    pub(super) fn note_voting(&mut self, voting: BTreeSet<SegmentId>) {
        self.throughout.retain(|segment| voting.contains(segment));
        self.at_some_time.extend(voting);
    }
}

impl ControlledWorld {
    /// The restart of this daemon has begun.
    pub(super) fn witness_restart(&self, name: &str, evidence: &Evidence) -> Result<(), Violation> {
        if self.instances.contains_key(name) {
            return self.witness_reader_given_up(name, evidence);
        }
        for group in &evidence.groups {
            let (mut before, mut after) = (BTreeSet::new(), BTreeSet::new());
            for member in group.all_members() {
                if member.node == name && evidence.throughout.contains(&member.segment) {
                    before.insert(member.segment);
                } else if !self.agent.kept_down.contains(&member.node)
                    && evidence.at_some_time.contains(&member.segment)
                {
                    before.insert(member.segment);
                    after.insert(member.segment);
                }
            }
            if group.membership().writable(&before) && !group.membership().writable(&after) {
                let what = format!("the restart of {name} costs group {} its write quorum", group.group);
                return Err(Promise::PlannedStepsKeepQuorums.broken(what));
            }
        }
        Ok(())
    }

    /// The instance is promoted or restarted. If it serves reads, it must be able to come back.
    pub(super) fn witness_reader_given_up(&self, name: &str, evidence: &Evidence) -> Result<(), Violation> {
        let is_serving = self
            .process(name)
            .is_some_and(|process| process.phase == Phase::Serving);
        let lacks_quorum = |group: &&GroupDescriptor| !group.membership().writable(&evidence.at_some_time);
        match evidence.groups.iter().find(lacks_quorum).filter(|_| is_serving) {
            Some(group) => {
                let what = format!("{name} is given up although group {} has no write quorum", group.group);
                Err(Promise::ServingReadersStay.broken(what))
            }
            None => Ok(()),
        }
    }

    /// The failure detector has the instance killed.
    pub(super) fn witness_kill(&self, name: &str) -> Result<(), Violation> {
        self.require_no_commit(name, self.now().saturating_sub(COMMIT_AGE_MAX))
    }

    /// A failover that nobody requested replaces the name in the metadata store.
    pub(super) fn witness_automatic_failover(&self, began_at: Duration) -> Result<(), Violation> {
        self.require_no_commit(&self.named, began_at)
    }

    fn require_no_commit(&self, name: &str, since: Duration) -> Result<(), Violation> {
        match self.process(name).and_then(|process| process.committed_at) {
            Some(committed_at) if since <= committed_at => {
                let what = format!("{name} is failed over although it committed at {committed_at:?}");
                Err(Promise::CommittingWriterStays.broken(what))
            }
            _ => Ok(()),
        }
    }

    /// Faults stopped long ago: nothing is in progress, the writer that the store names writes, and every reader serves.
    pub(super) fn require_settled(&self) -> Result<(), Violation> {
        let unsettled = |what: String| Err(Promise::PlansEnd.broken(what));
        let assigned = &self.agent.assigned;
        if assigned.is_writer_held || !self.agent.kept_down.is_empty() || !self.nodes_shut_down.is_empty() {
            return unsettled("a failover or a restart is still in progress".to_owned());
        }
        if !self.file.is_writer(&self.named) {
            return unsettled(format!(
                "the store names {}, the file {:?}",
                self.named, self.file.writer
            ));
        }
        for name in self.instances.keys() {
            let phase = self.process(name).map(|process| process.phase);
            let is_settled = match phase {
                Some(Phase::Writing(..)) => assigned.is_writer(name),
                Some(Phase::Serving) => assigned.readers.contains(name),
                Some(_) => false,
                None => assigned.retired.contains(name),
            };
            if !is_settled {
                return unsettled(format!("{name} is in {phase:?} under {assigned:?}"));
            }
        }
        Ok(())
    }
}
