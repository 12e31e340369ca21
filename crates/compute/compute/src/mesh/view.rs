//! This region's report, and its view of all regions.

use std::time::Duration;

use global_state::Intent;
use global_state::peer::Update;
use global_state::progress::Lag;
use global_state::report::{RegionView, Report, State, View};

use super::{HEARTBEAT, Mesh};
use crate::topology::regions::instance_report;

impl Mesh {
    /// What the other regions are sent.
    pub(super) fn own_update(&self) -> Update {
        let (known, is_primary) = (
            self.known.borrow(),
            self.record().is_some_and(|record| record.is_primary()),
        );
        // The writer applies a changed RPO only at its next tick.
        let rpo_ms = self.record().and_then(|record| record.shared.settings.rpo_ms);
        let is_behind = rpo_ms.is_some_and(|ms| known.progress.is_rpo_exceeded(self.now(), Duration::from_millis(ms)));
        Update {
            report: self.own_report(),
            lags: if is_primary {
                known.progress.lags(self.now())
            } else {
                [].into()
            },
            is_rpo_exceeded: is_primary && known.is_rpo_exceeded && is_behind,
        }
    }

    pub(super) fn view(&self) -> Option<View> {
        let (record, known, own) = (self.record()?.clone(), self.known.borrow(), self.own_update());
        // A secondary shows the primary's figures. Anything may have been committed since they stopped arriving.
        let (primary, silence) = match known.primary() {
            Some(peer) => (
                peer.update.as_ref(),
                Some(self.now() - peer.heard_at).filter(|age| 2 * HEARTBEAT < *age),
            ),
            None => (Some(&own), None),
        };
        let region = |member: &String, name: &String, report: Option<&Report>, is_reachable| {
            let has_lag = name != record.shared.primary() && report.is_none_or(|report| report.state != State::Seeding);
            let lag = primary.and_then(|primary| primary.lags.get(member).copied());
            let lag = lag.or(silence.map(|_| Lag { ms: 0, bytes: None })).filter(|_| has_lag);
            let view = RegionView {
                report: report.cloned(),
                is_reachable,
                lag_ms: lag.map(|lag| lag.ms.saturating_add(silence.unwrap_or_default().as_millis() as u64)),
                lag_bytes: lag.and_then(|lag| lag.bytes),
            };
            (name.clone(), view)
        };
        let others = known.peers.iter().map(|(member, peer)| {
            let report = peer.update.as_ref().map(|update| &update.report);
            region(member, &peer.region, report, peer.connection.is_some())
        });
        Some(View {
            regions: others
                .chain([region(&record.member, &record.region, Some(&own.report), true)])
                .collect(),
            is_rpo_exceeded: primary.is_some_and(|primary| primary.is_rpo_exceeded),
            record,
        })
    }

    fn own_report(&self) -> Report {
        let mut report = self.known.borrow().report.clone();
        let has_writer = report.state == State::Writing;
        if self
            .record()
            .is_some_and(|record| matches!(record.intent, Some(Intent::Switchover(_))))
        {
            report.state = State::HandingOver;
        } else if has_writer && !self.permits_writing() {
            report.state = State::Starting;
        }
        let failure = || Some(self.status.borrow().failure.as_ref()?.lines().next()?.to_owned());
        let participants = self.topology.participants.borrow();
        let instances = participants
            .iter()
            .map(instance_report)
            .filter(|one| !one.is_writer || has_writer);
        Report {
            is_stalled: self.status.borrow().is_stalled(),
            problem: report.problem.or_else(failure),
            instance: self.name.clone(),
            cluster_key: self.control.cluster_key().map(str::to_owned),
            instances: instances.collect(),
            ..report
        }
    }
}
