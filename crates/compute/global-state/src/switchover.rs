//! Which region carries out an order, and when a switchover may begin.

use crate::config::SWITCHOVER_LAG_MAX;
use crate::protocol::Order;
use crate::record::{Record, Refusal};
use crate::report::{State, View};

/// The region that carries out an order which was given in the region of this record.
pub fn executor<'a>(record: &'a Record, order: &'a Order) -> &'a str {
    match order {
        Order::Failover(region) => region,
        Order::Remove(region) if *region == record.region => region,
        _ => record.shared.primary(),
    }
}

/// Refuses a target for which writes would stop for long.
pub fn check_target(view: &View, to: &str) -> Result<(), Refusal> {
    let target = view
        .regions
        .get(to)
        .ok_or_else(|| Refusal::UnknownRegion(to.to_owned()))?;
    let report = target.report.as_ref().filter(|_| target.is_reachable);
    let report = report.ok_or_else(|| Refusal::Unreachable(to.to_owned()))?;
    let reason = match (report.state, target.lag_ms) {
        (State::Seeding, _) => "it is being seeded".to_owned(),
        (State::CatchingUp, _) => "it is catching up".to_owned(),
        _ if report.term != view.record.shared.history.current().epoch => {
            "it does not follow this primary yet".to_owned()
        }
        (State::Streaming, Some(lag_ms)) if u128::from(lag_ms) <= SWITCHOVER_LAG_MAX.as_millis() => return Ok(()),
        (State::Streaming, _) => format!("it is more than {} s behind", SWITCHOVER_LAG_MAX.as_secs()),
        _ => "it does not receive the primary's log".to_owned(),
    };
    Err(Refusal::NotReady {
        region: to.to_owned(),
        reason,
    })
}

#[cfg(test)]
mod tests {
    use units::Epoch;

    use super::*;
    use crate::report::{RegionView, Report};
    use crate::{History, Settings, Shared};

    #[test]
    fn only_a_reachable_target_that_streams_this_term_closely_is_ready() {
        let check = |is_reachable, state, term, lag_ms| {
            let shared = Shared {
                id: String::new(),
                history: History::new("us".to_owned()),
                members: [].into(),
                settings: Settings::default(),
            };
            let report = Some(Report {
                state,
                term: Epoch::from_raw(term),
                ..Report::default()
            });
            let target = RegionView {
                report,
                is_reachable,
                lag_ms: Some(lag_ms),
                lag_bytes: None,
            };
            let view = View {
                record: Record::new("us".to_owned(), String::new(), shared),
                regions: [("eu".to_owned(), target)].into(),
                is_rpo_exceeded: false,
            };
            check_target(&view, "eu")
        };
        assert_eq!(check(true, State::Streaming, 0, 5000), Ok(()));
        assert_eq!(
            check(false, State::Streaming, 0, 0),
            Err(Refusal::Unreachable("eu".to_owned()))
        );
        for (state, term, lag_ms) in [
            (State::Streaming, 0, 5001),
            (State::Streaming, 1, 0),
            (State::Disconnected, 0, 0),
        ] {
            assert!(matches!(
                check(true, state, term, lag_ms),
                Err(Refusal::NotReady { .. })
            ));
        }
    }
}
