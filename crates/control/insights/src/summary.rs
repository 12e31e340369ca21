//! Summarizes the histories of all hosts.
//!
//! A report takes two rounds. The first ranks the groups by their totals, and the second fetches the details of the largest ones, so
//! that memory does not grow with the product of groups and points.

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::insights::Dimension;
use control_api::require;
use daemon_clients::host_queries::{self, Topic};

use crate::config::GROUPS_MAX;
use crate::history::History;
use crate::record::OTHER;
use crate::selection::{Selection, Summary};

const DEFAULT_LIMIT: usize = 10;
/// Each host nominates so many times the requested groups, because a group may be large only in the sum of all hosts.
const NOMINATION_FACTOR: usize = 4;

/// One summary for each selection.
pub(crate) struct Gathered {
    pub summaries: Vec<Summary>,
    pub missing_hosts: Vec<String>,
}

/// Answers the queries of other hosts from this host's files, on a new thread.
pub fn answer_other_hosts(home: &Layout) -> Result<()> {
    let own = home.clone();
    host_queries::serve(home, Topic::Insights, move |selections: Vec<Selection>| {
        local(&own, &selections)
    })
}

pub(crate) fn checked_limit(limit: Option<usize>) -> Result<usize> {
    let limit = limit.unwrap_or(DEFAULT_LIMIT);
    require!(
        limit <= GROUPS_MAX,
        InvalidArgument,
        "the limit is at most {GROUPS_MAX}"
    );
    Ok(limit)
}

/// The largest groups of each selection, with their details.
pub(crate) fn largest(home: &Layout, selections: &[Selection]) -> Result<Gathered> {
    let ranked = selections.iter().zip(gather(home, selections)?.summaries);
    let detailed = ranked.map(|(selection, summary)| Selection {
        keys: Some(
            selection
                .ranked(summary.groups)
                .take(selection.limit)
                .map(|(key, _)| key)
                .collect(),
        ),
        ..selection.clone()
    });
    gather(home, &Vec::from_iter(detailed))
}

/// One round.
pub(crate) fn gather(home: &Layout, selections: &[Selection]) -> Result<Gathered> {
    let (mut summaries, mut missing_hosts) = (local(home, selections)?, Vec::new());
    for (host, answer) in host_queries::ask_others::<_, Vec<Summary>>(home, Topic::Insights, &selections)? {
        match answer {
            Ok(others) => summaries.iter_mut().zip(others).for_each(|(own, other)| own.add(other)),
            Err(error) => {
                tracing::debug!(host, "load.query: {error:#}");
                missing_hosts.push(host);
            }
        }
    }
    Ok(Gathered {
        summaries,
        missing_hosts,
    })
}

fn local(home: &Layout, selections: &[Selection]) -> Result<Vec<Summary>> {
    selections.iter().map(|selection| summarize(home, selection)).collect()
}

fn summarize(home: &Layout, selection: &Selection) -> Result<Summary> {
    let (mut summary, window) = (Summary::default(), selection.window);
    for history in History::all(home, &selection.cluster_id)? {
        let is_related = selection
            .lineage
            .as_ref()
            .is_none_or(|lineage| *lineage == history.lineage);
        if !is_related || !selection.admits(Dimension::Instance, &history.instance) {
            continue;
        }
        history.read(window, |record| selection.add(&mut summary, &history.instance, record))?;
        if selection.by == Dimension::Query && selection.keys.is_some() {
            let ids = summary
                .groups
                .iter()
                .filter(|(_, group)| group.text.is_none())
                .map(|(id, _)| id.clone());
            for (id, text) in history.texts(ids.filter(|id| id != OTHER).collect(), window.start..window.end)? {
                summary.groups.entry(id).or_default().text = Some(text);
            }
        }
    }
    if selection.keys.is_none() {
        selection.keep_largest(&mut summary, NOMINATION_FACTOR * selection.limit);
    }
    Ok(summary)
}
