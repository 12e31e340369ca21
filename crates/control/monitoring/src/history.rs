//! Answers queries of the metric history.

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use control_api::monitoring::{
    GetMetrics, MetricHistory, MetricQuery, POINTS_MAX, QUERIES_MAX, Series, Statistic, Subject, Unit,
};
use control_api::time::Time;
use control_api::{error, require};

use crate::files::Selection;
use crate::hosts;
use crate::ring::Resolution;

/// Reads a cluster's history from all hosts.
pub fn get(home: &Layout, cluster: &Cluster, request: GetMetrics) -> Result<MetricHistory> {
    require!(
        request.start < request.end,
        InvalidArgument,
        "the start must be earlier than the end"
    );
    require!(
        request.queries.len() <= QUERIES_MAX,
        LimitExceeded,
        "a request has at most {QUERIES_MAX} queries"
    );
    let (mut selections, mut points_count) = (Vec::new(), 0);
    for mut query in request.queries {
        require!(
            query.period_seconds != 0,
            InvalidArgument,
            "a period lasts at least one second"
        );
        resolve_instance(cluster, &mut query)?;
        let resolution = Resolution::for_period(query.period_seconds);
        let times = resolution.floor(request.start.0.as_second())..request.end.0.as_second();
        let retained = resolution.retained(Time::now().0.as_second());
        let seconds = times.end.min(retained.end) - times.start.max(retained.start);
        points_count += seconds.max(0) as usize / query.period_seconds as usize;
        selections.push(Selection {
            cluster_id: cluster.identity.id.clone(),
            query,
            times,
        });
    }
    require!(points_count <= POINTS_MAX, LimitExceeded, "the request covers {points_count} periods, and the limit is {POINTS_MAX}";
        "use a longer period, a shorter range or fewer metrics");
    read(home, &selections)
}

pub(crate) fn read(home: &Layout, selections: &[Selection]) -> Result<MetricHistory> {
    let (results, missing_hosts) = hosts::select(home, selections)?;
    let series = results
        .into_iter()
        .zip(selections)
        .map(|(periods, Selection { query, .. })| Series {
            metric: query.metric,
            unit: if query.statistic == Statistic::SampleCount {
                Unit::Count
            } else {
                query.metric.unit()
            },
            times: periods.keys().copied().collect(),
            values: periods.values().map(|summary| summary.value(query.statistic)).collect(),
        });
    Ok(MetricHistory {
        series: series.collect(),
        missing_hosts,
    })
}

/// Replaces an instance's name by its lineage, which lasts when a failover replaces the instance.
pub(crate) fn resolve_instance(cluster: &Cluster, query: &mut MetricQuery) -> Result<()> {
    if let Subject::Instance(name) = &mut query.subject {
        let found = cluster.instances.iter().find(|instance| instance.name == *name);
        let missing = || error!(NotFound, "there is no instance {name:?}"; "`borealis status` shows the instances");
        *name = found.ok_or_else(missing)?.identity.lineage().to_owned();
    }
    Ok(())
}

/// The reverse. The lineage of a removed instance stays.
pub(crate) fn name_instance(cluster: &Cluster, query: &mut MetricQuery) {
    if let Subject::Instance(lineage) = &mut query.subject
        && let Some(instance) = cluster
            .instances
            .iter()
            .rfind(|one| one.identity.lineage() == lineage.as_str())
    {
        lineage.clone_from(&instance.name);
    }
}
