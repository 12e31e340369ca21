//! Admits the graceful restart of one daemon.
//!
//! Invariants:
//! - An instance is stopped only if it could start again, which takes a write quorum.
//! - A storage node is stopped only if every protection group in which it votes keeps a write quorum.
//! - A writer that restarts stays the writer: a promoted reader would keep its old settings, and unlogged tables would be lost.

use volume::VolumeDescriptor;

use crate::change::{Change, Plan, Restart};
use crate::refusal::Refusal;
use crate::state::{Assigned, DaemonKind, Desired, Generation, Observed, ProcessState};
use crate::survey::QuorumSurvey;

/// What has to be confirmed before a daemon is stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Precondition {
    /// The cluster's volume has a write quorum.
    WriteQuorum,
    /// All volumes keep their write quorums without the storage node: see [`survey_without`].
    WriteQuorumsWithoutNode,
}

/// What has to be confirmed before this daemon is restarted, if anything.
pub fn precondition(desired: &Desired, observed: &Observed, name: &str) -> Option<Precondition> {
    let may_be_alive = observed.get(name).is_none_or(|state| *state == ProcessState::Alive);
    match desired.daemons.get(name)?.kind {
        DaemonKind::Instance => Some(Precondition::WriteQuorum),
        DaemonKind::Storage if may_be_alive => Some(Precondition::WriteQuorumsWithoutNode),
        DaemonKind::Storage
        | DaemonKind::Control
        | DaemonKind::Proxy
        | DaemonKind::Backup
        | DaemonKind::Gateway
        | DaemonKind::Api => None,
    }
}

/// The survey for [`Precondition::WriteQuorumsWithoutNode`]. A node that is shutting down may still answer, so it is not asked.
pub fn survey_without(desired: &Desired, volumes: &[VolumeDescriptor], node: &str) -> QuorumSurvey {
    let daemons = desired.daemons.iter();
    let staying = daemons.filter(|(name, daemon)| daemon.kind == DaemonKind::Storage && desired.is_active(name));
    QuorumSurvey::new(volumes, staying.map(|(name, _)| name.clone())).without(node)
}

/// Plans the beginning of a restart whose precondition was confirmed by observations that began at `observed_at`.
///
/// Of two restarts that were checked at the same time only one commits, so they cannot cost a quorum together.
pub fn begin(
    desired: &Desired,
    assigned: &Assigned,
    name: &str,
    observed_at: Generation,
) -> Result<(Plan, Restart), Refusal> {
    if assigned.is_writer_held || desired.mode.is_stopping() {
        return Err(Refusal::Busy);
    }
    if !desired.is_active(name) {
        return Err(Refusal::NotActive(name.to_owned()));
    }
    let restart = Restart {
        name: name.to_owned(),
        holds_writer: assigned.is_writer(name),
    };
    let plan = Plan {
        parent: observed_at,
        changes: vec![Change::BeginRestart(restart.clone())],
    };
    Ok((plan, restart))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::StalePlan;
    use crate::fixtures::{cluster, stop, volume};

    #[test]
    fn instances_and_storage_nodes_that_may_be_alive_need_a_quorum() {
        let (desired, _) = cluster(&["r"]);
        let observed = Observed::from([("s1".into(), ProcessState::Alive), ("s2".into(), ProcessState::Down)]);
        for (name, expected) in [
            ("r", Some(Precondition::WriteQuorum)),
            ("s1", Some(Precondition::WriteQuorumsWithoutNode)),
            ("s2", None),
            ("s3", Some(Precondition::WriteQuorumsWithoutNode)),
            ("proxy", None),
        ] {
            assert_eq!(precondition(&desired, &observed, name), expected, "{name}");
        }
    }

    #[test]
    fn two_restarts_do_not_count_on_each_other() {
        let (mut desired, mut assigned) = cluster(&[]);
        let plan = |name| begin(&desired, &assigned, name, assigned.generation).map(|(plan, _)| plan);
        let [first, second] = ["s1", "s2"].map(|name| plan(name).expect("nothing else is in progress"));
        assert_eq!(assigned.commit(&first), Ok(()));
        assert_eq!(assigned.commit(&second), Err(StalePlan));
        stop(&mut desired, "s1");
        let again = survey_without(&desired, &[volume()], "s2");
        assert!(again.pending().eq(["s2", "s3", "s4", "s5", "s6"]));
    }

    #[test]
    fn the_restart_of_the_writer_holds_it() {
        let (mut desired, mut assigned) = cluster(&["r"]);
        let (plan, restart) = begin(&desired, &assigned, "w", assigned.generation).expect("it runs");
        assert_eq!(assigned.commit(&plan), Ok(()));
        assert_eq!(begin(&desired, &assigned, "r", assigned.generation), Err(Refusal::Busy));
        let end = Plan::of(&assigned, Change::EndRestart(restart));
        assert_eq!(assigned.commit(&end), Ok(()));
        stop(&mut desired, "r");
        let refusal = Refusal::NotActive("r".into());
        assert_eq!(begin(&desired, &assigned, "r", assigned.generation), Err(refusal));
    }
}
