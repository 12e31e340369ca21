//! Clones a volume whose log a failover of the global database has left out, before the receiver rewinds it.
//!
//! Invariants:
//! - The clone's ID is recorded before its job begins, so a clone whose submitter has died is found instead of being repeated.
//! - A request is fulfilled only when its clone has a volume, and no job can roll that back.

use anyhow::Result;
use cluster_records::layout::Layout;
use cluster_records::{events, global, records};
use control_api::clusters::{CloneCluster, ClusterOptions, Event, Job, JobState};
use control_api::fail;
use control_api::time::RecoveryTarget;
use global_state::{Record, Surplus, SurplusRequest};
use metadata_store::{Store, Transaction};

use super::creation::prepare_clone;
use super::{jobs, lifecycle};
use crate::context::{Context, block_on};
use crate::propagation;

/// So much of a cluster's name leaves room for the suffix of its clones.
const STEM_BYTES_MAX: usize = 50;

/// Takes the next step for a cluster's [`SurplusRequest`], if it has an open one. A failure is also recorded in the request.
pub fn keep_surplus(layout: &Layout) -> Result<()> {
    let store = layout.store()?;
    let request = global::read(&store, layout)?.and_then(|record| record.surplus_request);
    let Some(mut request) = request.filter(|request| !request.is_fulfilled) else {
        return Ok(());
    };
    let advanced = block_on(advance(&store, layout, &mut request));
    if let Err(error) = &advanced {
        let problem = Some(format!("{error:#}"));
        replace(
            &store,
            layout,
            &request,
            SurplusRequest {
                problem,
                ..request.clone()
            },
            None,
        )?;
    }
    advanced
}

async fn advance(store: &dyn Store, layout: &Layout, request: &mut SurplusRequest) -> Result<()> {
    let (home, prefix) = (layout.home(), name_prefix(layout.name()));
    let is_cloning = |job: &Job| job.state == JobState::Running && job.cluster.starts_with(&prefix);
    if jobs::list(store)?.iter().any(is_cloning) {
        return Ok(());
    }
    propagation::synchronize(layout)?;
    if let Some(id) = &request.clone_id
        && let Some(clone) = lifecycle::with_id(&home, id)?
        && clone.control().read().await?.descriptor.is_some()
    {
        let fulfilled = SurplusRequest {
            is_fulfilled: true,
            problem: None,
            ..request.clone()
        };
        return replace(store, layout, request, fulfilled, Some(clone.name()));
    }
    let clusters = home.clusters()?;
    let numbers = clusters
        .iter()
        .filter_map(|(other, _)| other.name().strip_prefix(&prefix)?.parse::<u16>().ok());
    let clone = CloneCluster {
        options: ClusterOptions {
            name: format!("{prefix}{}", numbers.max().map_or(1, |last| u32::from(last) + 1)),
            port: None,
            encryption: None,
        },
        from: Some(layout.name().to_owned()),
        at: Some(RecoveryTarget::Lsn(request.through.raw())),
        with_jobs: false,
    };
    let context = Context::unattended(&home, &jobs::Log);
    let (creation, source) = prepare_clone(&context, &clone).await?;
    let claimed = SurplusRequest {
        clone_id: Some(creation.id.clone()),
        ..request.clone()
    };
    replace(store, layout, request, claimed.clone(), None)?;
    *request = claimed;
    creation.submit(&context, Some(source)).await.map(drop)
}

/// Changes the request if it is still `before`. The same commit publishes the name of the finished `clone`.
fn replace(
    store: &dyn Store,
    layout: &Layout,
    before: &SurplusRequest,
    next: SurplusRequest,
    clone: Option<&str>,
) -> Result<()> {
    let (key, SurplusRequest { after, through, .. }) = (global::key(layout), next.clone());
    while let Some((mut record, revision)) = records::get::<Record>(store, &key)?
        && record.surplus_request.replace(next.clone()).as_ref() == Some(before)
    {
        let mut transaction = Transaction::default();
        if let Some(clone) = clone {
            record.surplus = Some(Surplus {
                cluster: clone.to_owned(),
                after,
                through,
            });
            let message = format!(
                "the log from {after} to {through}, which a failover has left out, is kept in the cluster {clone}"
            );
            events::add(
                &mut transaction,
                &Event::now(layout.name(), "global-surplus-kept", message),
            )?;
        }
        transaction.expect.push((key.clone(), revision));
        transaction.put.push((key.clone(), serde_json::to_string(&record)?));
        if records::try_commit(store, &transaction)?.is_some() {
            return Ok(());
        }
    }
    fail!(Busy, "the request for the surplus clone has changed")
}

fn name_prefix(cluster: &str) -> String {
    let stem = cluster
        .char_indices()
        .take_while(|(at, letter)| at + letter.len_utf8() <= STEM_BYTES_MAX);
    String::from_iter(stem.map(|(_, letter)| letter)) + "-surplus-"
}
