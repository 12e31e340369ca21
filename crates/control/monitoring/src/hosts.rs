//! Combines what this host has with what the other hosts answer.

use anyhow::Result;
use cluster_records::layout::Layout;
use daemon_clients::host_queries::{self, Topic};
use serde::{Deserialize, Serialize};

use crate::files::{self, Periods, Selection};
use crate::prometheus::Families;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Query {
    History(Vec<Selection>),
    Exposition,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Answer {
    History(Vec<Periods>),
    Exposition(Families),
}

/// Answers the queries of other hosts until the process ends.
pub fn serve(home: &Layout) -> Result<()> {
    let own = home.clone();
    host_queries::serve(home, Topic::Metrics, move |query| match query {
        Query::History(selections) => select_locally(&own, &selections).map(Answer::History),
        Query::Exposition => Families::of_host(&own).map(Answer::Exposition),
    })
}

/// The current metrics of all daemons of all clusters and hosts, in Prometheus's text format.
pub fn exposition(home: &Layout) -> Result<String> {
    let mut families = Families::of_host(home)?;
    for (host, answer) in host_queries::ask_others(home, Topic::Metrics, &Query::Exposition)? {
        match answer {
            Ok(other) => families.merge(other),
            Err(error) => {
                tracing::debug!(host, "metrics.ask: {error:#}");
                families.add_host(&host, false);
            }
        }
    }
    Ok(families.into_text())
}

/// Returns the periods of each selection, and the hosts that did not answer.
pub(crate) fn select(home: &Layout, selections: &[Selection]) -> Result<(Vec<Periods>, Vec<String>)> {
    let (mut results, mut missing_hosts) = (select_locally(home, selections)?, Vec::new());
    let query = Query::History(selections.to_vec());
    for (host, answer) in host_queries::ask_others::<_, Vec<Periods>>(home, Topic::Metrics, &query)? {
        match answer {
            Ok(others) => {
                for ((periods, other), selection) in results.iter_mut().zip(others).zip(selections) {
                    files::combine(periods, other, &selection.query);
                }
            }
            Err(error) => {
                tracing::debug!(host, "metrics.ask: {error:#}");
                missing_hosts.push(host);
            }
        }
    }
    Ok((results, missing_hosts))
}

fn select_locally(home: &Layout, selections: &[Selection]) -> Result<Vec<Periods>> {
    selections
        .iter()
        .map(|selection| files::select(home, selection))
        .collect()
}
