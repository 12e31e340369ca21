//! Follows the endpoints' own addresses, which other hosts and autoscaling change too, with this host's certificate and files.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cluster_records::addresses::OwnAddress;
use cluster_records::layout::Layout;
use control_api::{Error, ErrorCode};
use operations::addresses::{publish, reload_servers};
use tokio::sync::Mutex;

use super::blocking;
use super::state::{self, Shared};

const INTERVAL: Duration = Duration::from_secs(1);

/// Requests and the periodic task share it, so that a change causes one reload.
static FOLLOWER: Mutex<Follower> = Mutex::const_new(Follower {
    published: BTreeMap::new(),
    reloading: BTreeMap::new(),
});

struct Follower {
    /// The addresses of each cluster, by its ID.
    published: BTreeMap<String, Vec<OwnAddress>>,
    /// The clusters whose servers have to read the certificate again, each with the instances that have done so.
    reloading: BTreeMap<String, (Layout, Vec<String>)>,
}

/// Runs for as long as the agent does. A lasting failure is logged once.
pub(super) async fn run(first: Shared) {
    let mut last_failure = None;
    while !first.borrow().going_down {
        let failure = catch_up(&first).await.err().map(|error| format!("{error:#}"));
        if let Some(reason) = failure.as_ref().filter(|_| failure != last_failure) {
            tracing::warn!("addresses.publish: {reason}");
        }
        last_failure = failure;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns when the files have the present addresses, and the available servers have read them.
pub(super) async fn catch_up(first: &Shared) -> Result<()> {
    FOLLOWER.lock().await.step(first).await
}

impl Follower {
    async fn step(&mut self, first: &Shared) -> Result<()> {
        let (mut present, mut layouts) = (BTreeMap::new(), BTreeMap::new());
        for agent in state::all(first)
            .iter()
            .map(|agent| agent.borrow())
            .filter(|agent| agent.cluster.exists())
        {
            let (id, routes) = (&agent.cluster.identity.id, agent.cluster.routes());
            present.insert(
                id.clone(),
                Vec::from_iter(routes.into_iter().map(|route| route.address)),
            );
            layouts.insert(id.clone(), agent.layout.clone());
        }
        if present != self.published {
            let home = first.borrow().layout.clone();
            let is_reissued = blocking::run(move || publish(&home)).await?;
            for (id, addresses) in &present {
                // Another process may have reissued the certificate, but a new cluster's servers have started with it.
                let has_grown = |known: &Vec<OwnAddress>| addresses.iter().any(|one| !known.contains(one));
                if self.published.get(id).map_or(is_reissued, has_grown) {
                    self.reloading.insert(id.clone(), (layouts[id].clone(), Vec::new()));
                }
            }
            self.published = present;
        }
        let mut outcome = Ok(());
        for (id, (layout, mut reloaded)) in std::mem::take(&mut self.reloading) {
            let reload = move || Ok((reload_servers(&layout, &mut reloaded), layout, reloaded));
            let (is_complete, layout, reloaded) = blocking::run(reload).await?;
            // A server that refuses its settings files reads the certificate when the operator has corrected and reloaded them.
            let is_pending = match &is_complete {
                Ok(is_complete) => !is_complete,
                Err(error) => error
                    .downcast_ref::<Error>()
                    .is_some_and(|error| error.code == ErrorCode::Unavailable),
            };
            if is_pending && layouts.contains_key(&id) {
                self.reloading.insert(id, (layout, reloaded));
            }
            outcome = outcome.and(is_complete.map(drop));
        }
        outcome
    }
}
