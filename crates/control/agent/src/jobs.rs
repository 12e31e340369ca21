//! Resumes the jobs whose process or host has died, and expires old jobs, events and idempotency keys.

use std::time::{Duration, Instant};

use operations::jobs;

use super::blocking;
use super::state::{Agent, Shared};

const INTERVAL: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
/// The coordinator resumes the jobs of a host that has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Runs for as long as the agent does.
pub(super) async fn resume_interrupted(first: Shared) {
    let (home, mut expired_at) = (first.borrow().layout.clone(), None::<Instant>);
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !first.borrow().has_control_process() {
            continue;
        }
        let (is_coordinator, living, own) = (
            first.borrow().is_coordinator(),
            living_hosts(&first.borrow()),
            home.clone(),
        );
        let is_lost = move |host: &str| is_coordinator && !living.iter().any(|name| name == host);
        match blocking::run(move || jobs::claim_interrupted(&own, &is_lost)).await {
            // Each sends requests to this agent, and the agent's end does not wait for it.
            Ok(claimed) => claimed
                .into_iter()
                .for_each(|job| drop(std::thread::spawn(|| job.resume()))),
            Err(error) => tracing::warn!("job.claim: {error:#}"),
        }
        if is_coordinator && expired_at.is_none_or(|at| EXPIRY_INTERVAL < at.elapsed()) {
            expired_at = Some(Instant::now());
            let own = home.clone();
            if let Err(error) = blocking::run(move || operations::expire_records(&own)).await {
                tracing::warn!("records.expire: {error:#}");
            }
        }
    }
}

/// A host that only some others cannot reach keeps its jobs. Otherwise two coordinators would keep taking them from each other.
fn living_hosts(agent: &Agent) -> Vec<String> {
    let is_alive = |host: &&str| agent.silence_of(host) < SILENCE_MAX || agent.is_reached_by_others(host);
    agent.host_names().filter(is_alive).map(str::to_owned).collect()
}
