//! The background work of the API process.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_service::Host;
use insights::config::{DISCOVERY_PAUSE, MAINTENANCE_PAUSE};
use monitoring::config::{EVALUATION_PAUSE, EXPIRY_PAUSE};

/// Starts every background thread.
pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    host.start_election()?;
    aws_rds::start(host)?;
    start_monitoring(host)?;
    aws_ec2::start(host)?;
    aws_secrets::start(host)?;
    daemon_clients::log_files::serve(&host.home)?;
    daemon_clients::audit::queries::serve(&host.home)?;
    start_insights(host)?;
    console::start(host)?;
    aws_data::start(host)
}

fn start_monitoring(host: &Arc<Host>) -> Result<()> {
    monitoring::serve(&host.home)?;
    let mut collector = monitoring::Collector::new(host.home.clone())?;
    host.every("metrics", Duration::ZERO, move |host| {
        collector.sample_next_second(&host.state())
    })?;
    host.every("metrics-expiry", EXPIRY_PAUSE, |host| monitoring::expire(&host.home))?;
    let mut evaluator = monitoring::alarms::Evaluator::default();
    host.every("alarms", EVALUATION_PAUSE, move |host| match host.is_coordinator() {
        true => evaluator.run(&host.home),
        false => Ok(()),
    })
}

fn start_insights(host: &Arc<Host>) -> Result<()> {
    insights::answer_other_hosts(&host.home)?;
    host.every("load-discovery", DISCOVERY_PAUSE, |host| {
        host.state::<insights::Samplers>().reconcile(&host.home)
    })?;
    host.every("load-history", MAINTENANCE_PAUSE, |host| insights::maintain(&host.home))
}
