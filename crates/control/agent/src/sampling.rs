//! Sets the metrics that are read from the agent's state at each scrape.

use control_api::word;
use telemetry::metrics::Scrape;

use super::state::Agent;
use super::{metrics, password_rotation};

/// Samples a cluster, and with the first one all others.
pub(super) fn look_up(agent: &Agent, scrape: &mut Scrape) {
    agent
        .further
        .iter()
        .for_each(|further| look_up(&further.borrow(), scrape));
    if agent.cluster.exists() {
        let (engine, version) = (
            word(&agent.cluster.engine),
            agent.cluster.series().version().to_string(),
        );
        scrape.set(&metrics::CLUSTER_INFO, &[agent.layout.name(), &engine, &version], 1);
    }
    agent.sample_keys(scrape);
    agent.sample_capacity(scrape);
    agent.sample_autoscaling(scrape);
    for host in agent.host_names().filter(|_| agent.layout.is_home()) {
        scrape.set(&metrics::HOST_REACHABLE, &[host], u64::from(agent.reaches(host)));
    }
    if agent.layout.is_home() && agent.hosts.is_some() {
        scrape.set(
            &metrics::DISK_FAILED,
            &[],
            u64::from(agent.peers.own().disk_error.is_some()),
        );
    }
    password_rotation::look_up(&agent.layout, scrape);
    for component in &agent.components {
        let name = match agent.layout.is_home() {
            true => component.name.clone(),
            false => format!("{}/{}", agent.layout.name(), component.name),
        };
        let labels = [name.as_str(), &word(&component.kind)];
        scrape.set(&metrics::DAEMON_UP, &labels, u64::from(component.is_alive()));
        let is_failing = component.is_failing(agent.began.elapsed());
        scrape.set(&metrics::DAEMON_FAILING, &labels, u64::from(is_failing));
        let is_unresponsive = component.unresponsive.is_some();
        scrape.set(&metrics::DAEMON_UNRESPONSIVE, &labels, u64::from(is_unresponsive));
        scrape.set(&metrics::DAEMON_STARTS, &labels, component.starts);
    }
}
