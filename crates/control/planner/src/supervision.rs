//! Which daemons run, when a failover begins, and how the roles follow the metadata store.
//!
//! Invariants:
//! - An automatic failover begins only when the writer's process was seen to end. A frozen writer is killed first
//!   ([`detector`](crate::detector)). For the writer of another host, see [`silence`](crate::silence).
//! - The name in the metadata store decides who the writer is. The roles follow it, also if the agent died in between.

use crate::change::{Change, Plan};
use crate::state::{Assigned, DaemonKind, Desired, Mode, Observed, ProcessState};

/// What has to change so that the observed daemons become the desired ones.
pub fn plan(desired: &Desired, assigned: &Assigned, observed: &Observed) -> Plan {
    let mut daemons: Vec<_> = desired.daemons.iter().collect();
    daemons.sort_by_key(|(_, daemon)| daemon.kind);
    let has_readers = !assigned.readers.is_empty();
    let may_fail_over =
        has_readers && desired.promotes_readers && desired.mode == Mode::Serving && !assigned.is_writer_held;
    let mut changes = Vec::new();
    for (name, daemon) in daemons {
        let state = match observed.get(name) {
            None | Some(ProcessState::Alive) => continue,
            Some(state) => *state,
        };
        // In a cluster with readers, a writer that was replaced returns as one of them.
        if assigned.retired.contains(name) || (state == ProcessState::Replaced && !has_readers) {
            changes.push(Change::Retire(name.clone()));
        } else if daemon.is_stopped {
            continue;
        } else if assigned.is_writer(name) && state == ProcessState::Died && may_fail_over {
            changes.push(Change::BeginFailover);
        } else if is_wanted(desired.mode, assigned, name, daemon.kind) {
            changes.push(Change::Start(name.clone()));
        }
    }
    Plan {
        parent: assigned.generation,
        changes,
    }
}

/// Completes a failover that was interrupted after the metadata store had recorded `named` as the writer.
///
/// `assigned` is the assignment from before the store was read, so that the plan is stale if a failover has run since.
pub fn follow_named_writer(assigned: &Assigned, named: &str) -> Option<Plan> {
    if assigned.is_writer_held || assigned.is_writer(named) || assigned.retired.contains(named) {
        return None;
    }
    let change = match assigned.readers.contains(named) {
        true => Change::Promote(named.to_owned()),
        false => Change::ReplaceWriter(named.to_owned()),
    };
    Some(Plan::of(assigned, change))
}

fn is_wanted(mode: Mode, assigned: &Assigned, name: &str, kind: DaemonKind) -> bool {
    match kind {
        DaemonKind::Control | DaemonKind::Storage | DaemonKind::Gateway | DaemonKind::Api => mode != Mode::ShuttingDown,
        DaemonKind::Backup => matches!(mode, Mode::Serving | Mode::Stopped),
        DaemonKind::Instance if assigned.is_writer(name) => {
            matches!(mode, Mode::Serving | Mode::Stopped | Mode::Initializing) && !assigned.is_writer_held
        }
        DaemonKind::Instance | DaemonKind::Proxy => mode == Mode::Serving,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{cluster, stop};

    fn after(state: ProcessState, (desired, assigned): &(Desired, Assigned)) -> Vec<Change> {
        plan(desired, assigned, &Observed::from([("w".to_owned(), state)])).changes
    }

    #[test]
    fn each_mode_starts_its_daemons_in_order() {
        let (mut desired, assigned) = cluster(&["r"]);
        let all_down = desired.daemons.keys().map(|name| (name.clone(), ProcessState::Down));
        let all_down: Observed = all_down.collect();
        let shared = "control s1 s2 s3 s4 s5 s6";
        for (mode, expected) in [
            (Mode::Serving, format!("{shared} r w proxy backup")),
            (Mode::Stopped, format!("{shared} w backup")),
            (Mode::Initializing, format!("{shared} w")),
            (Mode::Inactive, shared.to_owned()),
            (Mode::Switching, shared.to_owned()),
            (Mode::ShuttingDown, String::new()),
        ] {
            desired.mode = mode;
            let starts = expected.split_whitespace().map(|name| Change::Start(name.to_owned()));
            let starts: Vec<Change> = starts.collect();
            assert_eq!(plan(&desired, &assigned, &all_down).changes, starts, "{mode:?}");
        }
    }

    #[test]
    fn a_daemon_that_was_not_observed_is_left_alone() {
        let (desired, assigned) = cluster(&["r"]);
        assert_eq!(plan(&desired, &assigned, &Observed::new()).changes, []);
    }

    #[test]
    fn only_the_death_of_a_serving_writer_with_readers_begins_a_failover() {
        let start = [Change::Start("w".into())];
        let mut state = cluster(&["r"]);
        assert_eq!(after(ProcessState::Died, &state), [Change::BeginFailover]);
        assert_eq!(after(ProcessState::Alive, &state), []);
        assert_eq!(after(ProcessState::Down, &state), start);
        assert_eq!(after(ProcessState::Replaced, &state), start);
        assert_eq!(after(ProcessState::Died, &cluster(&[])), start);
        state.0.mode = Mode::Stopped;
        assert_eq!(after(ProcessState::Died, &state), start);

        let mut held = cluster(&["r"]);
        held.1.is_writer_held = true;
        assert_eq!(after(ProcessState::Died, &held), []);
        let mut stopped = cluster(&["r"]);
        stop(&mut stopped.0, "w");
        assert_eq!(after(ProcessState::Died, &stopped), []);
    }

    #[test]
    fn a_replaced_writer_without_readers_is_retired() {
        assert_eq!(
            after(ProcessState::Replaced, &cluster(&[])),
            [Change::Retire("w".into())]
        );
    }

    #[test]
    fn the_roles_follow_the_metadata_store_unless_a_failover_is_running() {
        let (_, mut assigned) = cluster(&["r"]);
        assigned.retired.insert("old".into());
        let changes = |assigned: &Assigned, named| follow_named_writer(assigned, named).map(|plan| plan.changes);
        assert_eq!(changes(&assigned, "w"), None);
        assert_eq!(changes(&assigned, "old"), None);
        assert_eq!(changes(&assigned, "r"), Some(vec![Change::Promote("r".into())]));
        assert_eq!(changes(&assigned, "n"), Some(vec![Change::ReplaceWriter("n".into())]));
        assigned.is_writer_held = true;
        assert_eq!(changes(&assigned, "r"), None);
    }
}
