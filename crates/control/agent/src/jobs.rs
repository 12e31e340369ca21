//! Resumes the jobs whose process has died, and expires old jobs, events and idempotency keys.

use std::time::{Duration, Instant};

use operations::jobs;

use super::requests::Shared;

const INTERVAL: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// Runs for as long as the agent does.
pub(super) async fn resume_interrupted(first: Shared) {
    let (home, mut expired_at) = (first.borrow().layout.clone(), None::<Instant>);
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !first.borrow().has_control_process() {
            continue;
        }
        match jobs::claim_interrupted(&home) {
            // Each sends requests to this agent, and the agent's end does not wait for it.
            Ok(claimed) => claimed
                .into_iter()
                .for_each(|job| drop(std::thread::spawn(|| job.resume()))),
            Err(error) => tracing::warn!("job.claim: {error:#}"),
        }
        if expired_at.is_none_or(|at| EXPIRY_INTERVAL < at.elapsed()) {
            expired_at = Some(Instant::now());
            if let Err(error) = operations::expire_records(&home) {
                tracing::warn!("records.expire: {error:#}");
            }
        }
    }
}
