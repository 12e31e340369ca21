//! Plans, and how they change an assignment.
//!
//! Invariant: a plan commits completely or not at all, and only on its parent generation. An observation that took time therefore
//! cannot undo a decision that was made meanwhile.

use crate::state::{Assigned, Generation};

/// Changes that the agent commits and then carries out in order.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct Plan {
    /// The generation at which the observations behind the plan began.
    pub parent: Generation,
    /// What to do.
    pub changes: Vec<Change>,
}

/// One decision of the planner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Start this daemon as soon as its restart delay allows.
    Start(String),
    /// Forget this former writer's process, and never start it again.
    Retire(String),
    /// Hold the writer, and run a [`Failover`](crate::Failover).
    BeginFailover,
    /// Make this reader the writer. The previous writer is killed and returns as a reader.
    Promote(String),
    /// Add this new instance as the writer. The previous writer is killed and retired.
    ReplaceWriter(String),
    /// Release the writer, whatever the outcome of the failover.
    EndFailover,
    /// Keep this daemon down while it shuts down.
    BeginRestart(Restart),
    /// Let the daemon start again.
    EndRestart(Restart),
}

/// The graceful restart of one daemon.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restart {
    /// The daemon.
    pub name: String,
    /// It is the writer, which is held so that its exit does not begin a failover.
    pub holds_writer: bool,
}

/// Another plan was committed first. The caller observes and plans again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("another failover or restart has intervened")]
pub struct StalePlan;

impl Plan {
    /// A plan of one change to this assignment.
    pub fn of(assigned: &Assigned, change: Change) -> Plan {
        Plan {
            parent: assigned.generation,
            changes: vec![change],
        }
    }
}

impl Assigned {
    /// Applies a plan. One that only starts daemons leaves the generation as it is.
    pub fn commit(&mut self, plan: &Plan) -> Result<(), StalePlan> {
        if plan.parent != self.generation {
            return Err(StalePlan);
        }
        plan.changes.iter().for_each(|change| self.apply(change));
        if !plan.changes.iter().all(|change| matches!(change, Change::Start(_))) {
            self.generation = self.generation.next();
        }
        self.check();
        Ok(())
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Start(_) => {}
            Change::Retire(name) => {
                self.writer.take_if(|writer| writer == name);
                self.retired.insert(name.clone());
            }
            Change::BeginFailover => self.hold_writer(),
            Change::Promote(name) => {
                self.readers.extend(self.writer.replace(name.clone()));
                self.readers.remove(name);
            }
            Change::ReplaceWriter(name) => self.retired.extend(self.writer.replace(name.clone())),
            Change::EndFailover => self.is_writer_held = false,
            Change::BeginRestart(restart) if restart.holds_writer => self.hold_writer(),
            Change::EndRestart(restart) if restart.holds_writer => self.is_writer_held = false,
            Change::BeginRestart(_) | Change::EndRestart(_) => {}
        }
    }

    fn hold_writer(&mut self) {
        assert!(
            !self.is_writer_held,
            "one failover or restart holds the writer at a time"
        );
        self.is_writer_held = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{cluster, names};

    #[test]
    fn a_plan_commits_only_on_its_parent() {
        let (_, mut assigned) = cluster(&["r1", "r2"]);
        let [first, second] = ["r1", "r2"].map(|name| Plan::of(&assigned, Change::Promote(name.into())));
        let start = Plan::of(&assigned, Change::Start("proxy".into()));
        assert_eq!(assigned.commit(&start), Ok(()));
        assert_eq!(assigned.commit(&first), Ok(()));
        assert_eq!(assigned.commit(&second), Err(StalePlan));
        assert!(assigned.is_writer("r1"));
        assert_eq!(assigned.readers, names(&["r2", "w"]));
    }

    #[test]
    fn a_writer_that_a_new_instance_replaces_is_retired() {
        let (_, mut assigned) = cluster(&[]);
        let plan = Plan::of(&assigned, Change::ReplaceWriter("next".into()));
        assert_eq!(assigned.commit(&plan), Ok(()));
        assert!(assigned.is_writer("next"));
        assert_eq!(assigned.retired, names(&["w"]));
    }
}
