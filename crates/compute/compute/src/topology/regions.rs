//! The regions of a global database and their instances, as statements see them.

use global_state::report::{InstanceReport, RegionView, Report, View};
use serde_json::{Value, json};
use wire_format::feed::Participant;

/// One row for each region, beginning with this one. A standalone cluster is a primary region without a name.
pub(super) fn rows(view: Option<&View>, participants: &[Participant]) -> Vec<Value> {
    // The holder of the epoch computes the lags, and is the first participant.
    let measured_at_us = participants.first().map(|holder| holder.heard_at_us);
    let Some(View { record, regions, .. }) = view else {
        return vec![row(None, true, &standalone(participants), measured_at_us)];
    };
    let mut regions = Vec::from_iter(regions);
    regions.sort_by_key(|(name, _)| **name != record.region);
    let regions = regions.into_iter();
    regions
        .map(|(name, seen)| row(Some(name), name == record.shared.primary(), seen, measured_at_us))
        .collect()
}

fn standalone(participants: &[Participant]) -> RegionView {
    let report = participants.first().map(|writer| Report {
        durable: writer.standing.durable,
        instances: participants.iter().map(instance_report).collect(),
        ..Report::default()
    });
    RegionView {
        report,
        is_reachable: true,
        ..RegionView::default()
    }
}

/// What the other regions learn about an instance.
pub(crate) fn instance_report(
    Participant {
        name,
        session,
        standing,
        ..
    }: &Participant,
) -> InstanceReport {
    InstanceReport {
        name: name.clone(),
        is_writer: *session == 0,
        received: standing.durable,
        replayed: standing.replayed,
        oldest_read: standing.hold,
        lag_us: standing.lag_us,
        feedback: standing.feedback,
    }
}

fn row(name: Option<&str>, is_primary: bool, seen: &RegionView, measured_at_us: Option<u64>) -> Value {
    let durable = seen.report.as_ref().map(|report| report.durable.raw());
    let lag_ms = if is_primary { Some(0) } else { seen.lag_ms };
    let reported = seen.report.iter().flat_map(|report| &report.instances);
    // A former primary's last report still names its writer.
    let instances = reported.filter(|instance| seen.is_reachable && (is_primary || !instance.is_writer));
    let instance_row = |instance: &InstanceReport| match instance.is_writer {
        true => json!({ "name": instance.name, "is_writer": true, "visible": durable }),
        false => json!({
            "name": instance.name,
            "is_writer": false,
            "visible": instance.replayed.raw(),
            "received": instance.received.raw(),
            "oldest_read": instance.oldest_read.raw(),
            "feedback": instance.feedback,
            "lag_ms": lag_ms.map(|lag_ms| lag_ms.saturating_add(instance.lag_us / 1000)),
        }),
    };
    json!({
        "region": name,
        "is_primary": is_primary,
        "durable": durable,
        "lag_ms": lag_ms,
        "measured_at_us": lag_ms.and(measured_at_us),
        "feedback": instances.clone().filter_map(|instance| instance.feedback).min(),
        "instances": Vec::from_iter(instances.map(instance_row)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secondary_has_no_writer_and_adds_its_lag_to_that_of_its_readers() {
        let lags = |is_primary, is_reachable, lag_ms: Option<u64>| {
            let report = json!({ "instances": [{ "is_writer": true }, { "lag_us": 5000 }] });
            let seen = json!({ "report": report, "is_reachable": is_reachable, "lag_ms": lag_ms });
            let row = row(Some("eu"), is_primary, &serde_json::from_value(seen).unwrap(), None);
            Vec::from_iter(
                row["instances"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|one| one["lag_ms"].as_u64()),
            )
        };
        assert_eq!(lags(true, true, None), [None, Some(5)]);
        assert_eq!(lags(false, true, Some(100)), [Some(105)]);
        assert_eq!(lags(false, true, None), [None]);
        assert_eq!(lags(false, false, Some(100)), []);
    }
}
