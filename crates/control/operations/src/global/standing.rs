//! Decides from a region's views how far a switchover or a failover has come.

use std::time::Duration;

use control_api::{Error, error};
use global_state::Intent;
use global_state::report::{Report, State, View};

/// How long the operation waits for a step of a region that it can observe.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// How long it waits for a region that it cannot observe.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// A recorded request for another primary.
pub(super) struct Promotion<'a> {
    /// The view from before the request.
    pub before: &'a View,
    pub to: &'a str,
    pub is_failover: bool,
}

/// How far a promotion has come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// The commit point is not reached.
    Pending,
    /// The region that decides cannot be observed.
    Unknown,
    /// The previous primary continues.
    Cancelled,
    /// Another request has made this region the primary.
    Superseded(String),
    /// The commit point is passed, but the new primary cannot be observed.
    Unconfirmed,
    /// The new primary starts its writer, and may report a problem.
    Starting(Option<String>),
    /// Its writer is available.
    Complete,
}

/// The current report of a region that is reachable.
pub(super) fn report<'a>(view: &'a View, region: &str) -> Option<&'a Report> {
    view.regions
        .get(region)
        .filter(|seen| seen.is_reachable)?
        .report
        .as_ref()
}

impl Standing {
    /// How long the operation waits for it to change.
    pub(super) fn timeout(&self) -> Duration {
        match self {
            Standing::Pending | Standing::Starting(_) => STEP_TIMEOUT,
            Standing::Unknown | Standing::Unconfirmed => SILENCE_TIMEOUT,
            Standing::Cancelled | Standing::Superseded(_) | Standing::Complete => Duration::ZERO,
        }
    }
}

impl Promotion<'_> {
    pub(super) fn standing(&self, view: &View) -> Standing {
        let term = view.record.shared.history.current();
        if term.primary == self.to {
            return match report(view, self.to) {
                Some(report) if (report.state, report.term) == (State::Writing, term.epoch) => Standing::Complete,
                Some(report) => Standing::Starting(report.problem.clone()),
                None => Standing::Unconfirmed,
            };
        }
        if term != self.before.record.shared.history.current() {
            return Standing::Superseded(term.primary.clone());
        }
        let Some(decider) = report(view, self.decider()) else {
            return Standing::Unknown;
        };
        let is_cancelled = if view.record.is_primary() {
            view.record.intent != Some(Intent::Switchover(self.to.to_owned()))
        } else {
            // The primary writes in no new epoch while its intent is stored.
            let earlier = report(self.before, self.decider());
            decider.state == State::Writing && earlier.is_some_and(|earlier| earlier.epoch < decider.epoch)
        };
        if is_cancelled && !self.is_failover {
            Standing::Cancelled
        } else {
            Standing::Pending
        }
    }

    /// The result of an operation that stops waiting.
    pub(super) fn conclude(&self, standing: Standing) -> Result<(), Error> {
        let (from, to, decider) = (self.before.record.shared.primary(), self.to, self.decider());
        let kind = if self.is_failover { "failover" } else { "switchover" };
        Err(match standing {
            Standing::Complete => return Ok(()),
            Standing::Pending => {
                error!(Timeout, "the {kind} is recorded but not committed, so {from} is still the primary";
                "`borealis status` in {decider} shows what it waits for; repeat the command to keep waiting")
            }
            Standing::Unknown => {
                error!(Unavailable, "{decider} has recorded the {kind}, but has become unreachable, so the outcome is unknown here";
                    "`borealis global` in {decider} shows the outcome; the command can be repeated")
            }
            Standing::Cancelled => {
                error!(Unavailable, "the switchover was cancelled before its commit point; {from} is still the primary, and no commit is lost";
                    "unless an operator cancelled it, {to} did not confirm the last commits in time; repeat the command when `borealis global` shows it as streaming")
            }
            Standing::Superseded(primary) => {
                error!(InvalidState, "a concurrent switchover or failover has prevailed, and {primary} is the primary";
                    "`borealis global switchover {to}` moves the primary without loss")
            }
            Standing::Unconfirmed => {
                error!(Unavailable, "the change of the primary to {to} is committed, but {to} is unreachable, and writes only if it has learned of it";
                    "restore the link and repeat the command; if `borealis global` in {to} does not show it as the primary, `borealis global failover {to} --allow-data-loss` there completes the change")
            }
            Standing::Starting(problem) => {
                let problem = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
                error!(Timeout, "{to} is the primary, but its writer is not available yet{problem}";
                    "`borealis status` in {to} shows what is missing")
            }
        })
    }

    /// The region that stores the new term.
    fn decider(&self) -> &str {
        if self.is_failover {
            self.to
        } else {
            self.before.record.shared.primary()
        }
    }
}
