//! Describes a global database as this region sees it.

use anyhow::Result;
use cluster_records::global;
use cluster_records::layout::Layout;
use control_api::global::{
    DescribeGlobalDatabase, GlobalDatabase, GlobalMembership, PendingChange, Region, RegionRole, RegionState, Surplus,
    Transfer,
};
use control_api::time::Time;
use global_state::report::{State, View};
use global_state::{Intent, Member, Record};
use units::Lsn;

use super::instance;
use crate::context::{Context, Query};

impl Query for DescribeGlobalDatabase {
    fn run(self, context: &Context<'_>) -> Result<Option<GlobalDatabase>> {
        let layout = context.layout()?;
        Ok(instance::record(&layout)?.and_then(|record| observe(&layout, record)))
    }
}

/// What the writer or receiver reports, or else what the record says.
pub(crate) fn observe(layout: &Layout, record: Record) -> Option<GlobalDatabase> {
    let cause = match instance::observe(layout) {
        Ok(Some(view)) => return (!view.record.is_removed()).then(|| describe(layout, &view)),
        _ if record.is_removed() => return None,
        Ok(None) => "it has not read the record yet".to_owned(),
        Err(cause) => cause.to_string(),
    };
    Some(GlobalDatabase {
        probe_error: Some(cause),
        ..describe(layout, &instance::stored_view(record))
    })
}

/// A cluster's part in a global database, without a request to any daemon.
pub(crate) fn membership(layout: &Layout) -> Result<Option<GlobalMembership>> {
    let record = global::load(layout)?.filter(|record| !record.is_removed());
    Ok(record.map(|record| GlobalMembership {
        role: role(&record, &record.region),
        name: record.shared.settings.name,
    }))
}

pub(super) fn describe(layout: &Layout, view: &View) -> GlobalDatabase {
    let (record, shared) = (&view.record, &view.record.shared);
    let mut regions = Vec::from_iter(shared.active_members().map(|member| region(view, member)));
    regions.sort_by_key(|region| (region.role, region.name.clone()));
    let surplus = record
        .surplus
        .as_ref()
        .filter(|surplus| layout.home().named(&surplus.cluster).is_ok());
    GlobalDatabase {
        id: shared.id.clone(),
        name: shared.settings.name.clone(),
        region: record.region.clone(),
        primary: shared.primary().to_owned(),
        term: shared.history.current().epoch.raw(),
        rpo_seconds: shared.settings.rpo_ms.map(|ms| ms.div_ceil(1000)),
        is_rpo_exceeded: view.is_rpo_exceeded,
        has_deletion_protection: shared.settings.has_deletion_protection,
        pending: record.intent.as_ref().map(|intent| PendingChange {
            to: match intent {
                Intent::Switchover(to) => to.clone(),
                Intent::Failover => record.region.clone(),
            },
            is_failover: *intent == Intent::Failover,
        }),
        surplus: surplus.map(|surplus| Surplus {
            cluster: surplus.cluster.clone(),
            after_lsn: surplus.after.to_string(),
            through_lsn: surplus.through.to_string(),
        }),
        probe_error: None,
        regions,
    }
}

/// An LSN and the time of its flush. In both, zero stands for an unknown value.
pub(super) fn position(lsn: Lsn, written_at_us: u64) -> (Option<String>, Option<Time>) {
    (
        (lsn != Lsn::ZERO).then(|| lsn.to_string()),
        (written_at_us != 0).then(|| Time::of_micros(written_at_us)),
    )
}

fn role(record: &Record, region: &str) -> RegionRole {
    match record.shared.primary() == region {
        true => RegionRole::Primary,
        false => RegionRole::Secondary,
    }
}

fn region(view: &View, member: &Member) -> Region {
    let mut region = Region {
        name: member.region.clone(),
        cluster: member.cluster.clone(),
        role: role(&view.record, &member.region),
        ..Region::default()
    };
    let Some(seen) = view.regions.get(&member.region) else {
        return region;
    };
    (region.state, region.lag_ms, region.lag_bytes) = (RegionState::Unreachable, seen.lag_ms, seen.lag_bytes);
    let Some(report) = &seen.report else { return region };
    (region.durable_lsn, region.durable_time) = position(report.durable, report.written_at_us);
    if !seen.is_reachable {
        return region;
    }
    let readers = report.instances.iter().filter(|instance| !instance.is_writer);
    Region {
        state: match report.state {
            State::Starting => RegionState::Starting,
            State::Writing if report.is_stalled => RegionState::Stalled,
            State::Writing => RegionState::Writing,
            State::HandingOver => RegionState::HandingOver,
            State::Streaming => RegionState::Streaming,
            State::Disconnected => RegionState::Disconnected,
            State::Seeding => RegionState::Seeding,
            State::CatchingUp => RegionState::CatchingUp,
            State::Rewinding => RegionState::Rewinding,
        },
        problem: report.problem.clone(),
        transfer: report.transfer.map(|transfer| Transfer {
            bytes: transfer.bytes,
            bytes_expected: transfer.bytes_expected.max(transfer.bytes),
        }),
        readers: readers.map(|reader| reader.name.clone()).collect(),
        ..region
    }
}
