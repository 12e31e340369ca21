//! Gives each cluster the endpoints of the DB proxies that lead to it, with the users of their secrets.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use api_service::{ApiError, Host};
use control_api::instances::{ProxyEndpoint, SetProxyEndpoints};

use crate::networking::{addresses, network};
use crate::proxies::records::{self, Proxy};

/// How soon a changed secret takes effect, and a change that has failed is repeated.
const INTERVAL: Duration = Duration::from_secs(10);

/// Held while this process applies the proxies.
#[derive(Default)]
struct Applying(Mutex<()>);

pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    let mut are_instances_checked = false;
    host.every("rds-proxies", INTERVAL, move |host| {
        if !host.is_coordinator() {
            return Ok(());
        }
        let applied = apply(host);
        // Remote access changes only at a start.
        if !are_instances_checked {
            network::close_private_instances(host)?;
            are_instances_checked = true;
        }
        applied
    })
}

/// Changes the proxies atomically, and applies the change. `change` may be called several times.
pub(super) fn update<R>(host: &Host, change: impl FnMut(&mut Vec<Proxy>) -> Result<R>) -> Result<R> {
    let outcome = records::update(host, change)?;
    if let Err(error) = apply(host) {
        tracing::warn!("proxies.apply: it will be repeated: {error:#}");
    }
    Ok(outcome)
}

/// Tries every cluster, and returns the first failure.
fn apply(host: &Host) -> Result<()> {
    let applying = host.state::<Applying>();
    let _held = applying.0.lock().expect("no holder has panicked");
    let proxies = records::load(host)?;
    let inventory = records::inventory(host, &proxies)?;
    let mut outcome = Ok(());
    for (layout, cluster) in addresses::all_clusters(host)?
        .iter()
        .filter(|(_, cluster)| cluster.exists())
    {
        let leads_here = |proxy: &&Proxy| {
            let target = proxy.cluster(&inventory).and_then(|target| target.actual.as_ref());
            target.is_some_and(|target| target.identity.id == cluster.identity.id)
        };
        let apply_to_cluster = || {
            let wanted = proxies.iter().filter(leads_here).map(|proxy| endpoints(host, proxy));
            let (endpoints, present) = (wanted.collect::<Result<Vec<_>>>()?.concat(), &cluster.exposure.proxies);
            if endpoints.len() != present.len() || present.iter().any(|entry| !endpoints.contains(&entry.definition)) {
                host.run(Some(layout.name()), SetProxyEndpoints { endpoints })?;
            }
            anyhow::Ok(())
        };
        outcome = outcome.and(apply_to_cluster().with_context(|| format!("apply the DB proxies of {}", layout.name())));
    }
    outcome
}

fn endpoints(host: &Host, proxy: &Proxy) -> Result<Vec<ProxyEndpoint>> {
    let mut users = BTreeSet::new();
    for arn in proxy
        .auth
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|auth| auth["SecretArn"].as_str())
    {
        match aws_secrets::credentials(host, arn) {
            // A secret that is deleted, or has no login yet, admits nobody.
            Err(error) if error.is::<ApiError>() => {}
            credentials => users.extend([credentials?.username]),
        }
    }
    let definitions = proxy.all_endpoints().map(|endpoint| ProxyEndpoint {
        number: endpoint.number,
        is_read_only: endpoint.is_read_only,
        users: users.clone(),
        requires_tls: proxy.requires_tls,
    });
    Ok(definitions.collect())
}
