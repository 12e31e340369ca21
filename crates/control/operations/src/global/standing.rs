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
        let is_cancelled = if view.record.region == self.decider() {
            let intent = if self.is_failover {
                Intent::Failover
            } else {
                Intent::Switchover(self.to.to_owned())
            };
            view.record.intent != Some(intent)
        } else {
            // The primary writes in no new epoch while its intent is stored.
            let earlier = report(self.before, self.decider());
            !self.is_failover
                && decider.state == State::Writing
                && earlier.is_some_and(|earlier| earlier.epoch < decider.epoch)
        };
        if is_cancelled {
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
            Standing::Cancelled if self.is_failover => {
                error!(InvalidState, "{to} has dropped the failover, and {from} is still the primary";
                    "a region can take over only after it has finished seeding")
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each report is a region, its state and its epoch. The other regions are unreachable.
    fn view(own: &str, (primary, term): (&str, u64), reports: &[(&str, State, u64)]) -> View {
        let history = json!([{
            "epoch": term, "failover_epoch": 0, "primary": primary, "member": primary, "start": "0/0", "start_written_at_us": 0,
        }]);
        let shared = json!({"id": "", "history": history, "members": {}, "settings": {}});
        let record = json!({"region": own, "member": own, "shared": shared, "volume_history": history});
        let mut view = json!({"record": record, "regions": {}, "is_rpo_exceeded": false});
        for (region, state, epoch) in reports {
            view["regions"][region] =
                json!({"is_reachable": true, "report": {"state": state, "epoch": epoch, "term": term}});
        }
        serde_json::from_value(view).expect("the view is valid")
    }

    fn standing(is_failover: bool, now: &View) -> Standing {
        let before = &view(&now.record.region, ("us", 0), &[("us", State::Writing, 1)]);
        Promotion {
            before,
            to: "eu",
            is_failover,
        }
        .standing(now)
    }

    #[test]
    fn the_primary_knows_on_which_side_of_the_commit_point_the_link_broke() {
        let mut alone = view("us", ("us", 0), &[("us", State::HandingOver, 2)]);
        assert_eq!(standing(false, &alone), Standing::Cancelled);
        alone.record.intent = Some(Intent::Switchover("eu".to_owned()));
        assert_eq!(standing(false, &alone), Standing::Pending);
        assert_eq!(standing(false, &view("us", ("eu", 2), &[])), Standing::Unconfirmed);
    }

    #[test]
    fn a_secondary_claims_only_what_it_has_observed() {
        let of = |term, reports: &[_]| standing(false, &view("eu", term, reports));
        assert_eq!(of(("us", 0), &[]), Standing::Unknown);
        assert_eq!(of(("us", 0), &[("us", State::Writing, 1)]), Standing::Pending);
        assert_eq!(of(("us", 0), &[("us", State::Writing, 3)]), Standing::Cancelled);
        assert_eq!(of(("eu", 2), &[("eu", State::Starting, 4)]), Standing::Starting(None));
        assert_eq!(of(("eu", 2), &[("eu", State::Writing, 4)]), Standing::Complete);
    }

    #[test]
    fn a_failover_reports_the_region_that_has_prevailed() {
        assert_eq!(
            standing(true, &view("eu", ("ap", 5), &[])),
            Standing::Superseded("ap".to_owned())
        );
    }
}
