//! Sends one request to the agents of several hosts at once, so that a silent host delays no other.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use serde::de::DeserializeOwned;

use crate::agent_protocol::{AgentRequest, ask_host, silent_host};

/// How long the hosts may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the answer of each host.
pub fn ask<'a, T: DeserializeOwned + Send + 'static>(
    layout: &Layout,
    hosts: impl IntoIterator<Item = &'a String>,
    request: &AgentRequest,
) -> BTreeMap<String, Result<T>> {
    ask_within(TIMEOUT, layout, hosts, request)
}

/// The same with another timeout.
pub fn ask_within<'a, T: DeserializeOwned + Send + 'static>(
    timeout: Duration,
    layout: &Layout,
    hosts: impl IntoIterator<Item = &'a String>,
    request: &AgentRequest,
) -> BTreeMap<String, Result<T>> {
    let ((sender, received), deadline) = (mpsc::channel(), Instant::now() + timeout);
    let mut answers = BTreeMap::new();
    for host in hosts {
        answers.insert(host.clone(), Err(silent_host(host).into()));
        let (layout, host, request, sender) = (layout.clone(), host.clone(), request.clone(), sender.clone());
        std::thread::spawn(move || sender.send((host.clone(), ask_host(&layout, &host, request))).is_ok());
    }
    drop(sender);
    while let Ok((host, answer)) = received.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        answers.insert(host, answer);
    }
    answers
}

/// Has the other hosts synchronize the cluster's settings now. Returns those that have not, each with the reason.
pub fn synchronize_others(layout: &Layout) -> Result<BTreeMap<String, anyhow::Error>> {
    let hosts = Hosts::load(layout)?;
    let others = hosts.iter().flat_map(Hosts::others).map(|(name, _)| name);
    let answers = ask::<()>(layout, others, &AgentRequest::SynchronizeSettings).into_iter();
    Ok(answers
        .filter_map(|(host, answer)| Some((host, answer.err()?)))
        .collect())
}
