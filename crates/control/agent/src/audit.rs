//! Syncs the host's audit log, anchors it in the metadata store, and applies its retention policy.
//!
//! Invariant: while nothing is recorded and nothing expires, neither the disk nor the metadata store is written.

use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::Result;
use audit_log::config::ANCHOR_INTERVAL;
use cluster_config::agent_settings::AgentConfig;
use cluster_records::events;
use cluster_records::layout::{FIRST_NAME, Layout};
use control_api::clusters::Event;
use control_api::time::Time;
use daemon_clients::audit;
use daemon_clients::audit::anchor::{self, Anchor};

use crate::metrics;

/// How often an event reports that entries are deleted early.
const OVERFLOW_EVENT_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Default)]
struct Maintenance {
    anchor: Option<Anchor>,
    overflow_reported_at: Option<Instant>,
}

/// Starts the thread, which runs for as long as the agent.
pub(crate) fn start(home: Layout) -> Result<()> {
    let (mut maintenance, mut logged) = (Maintenance::default(), None);
    std::thread::Builder::new().name("audit".to_owned()).spawn(move || {
        loop {
            std::thread::sleep(ANCHOR_INTERVAL);
            let failure = maintenance
                .step(&home)
                .err()
                .map(|error| control_api::Error::from(error).message);
            if let Some(failure) = failure.as_ref().filter(|_| failure != logged) {
                tracing::warn!("audit.maintain: {failure}");
            }
            logged = failure;
        }
    })?;
    Ok(())
}

impl Maintenance {
    fn step(&mut self, home: &Layout) -> Result<()> {
        let log = audit::log(home);
        // This reports lost entries. If it fails because the log is full, the expiry below makes room.
        let reported = log.append(&[]);
        let (state, head) = (log.state()?, log.head()?);
        metrics::AUDIT_LOST.add(state.lost_count.saturating_sub(metrics::AUDIT_LOST.get()));
        metrics::AUDIT_SUPPRESSED.add(state.suppressed_count.saturating_sub(metrics::AUDIT_SUPPRESSED.get()));
        metrics::AUDIT_BYTES.set(log.bytes()?);
        let has_changed = self.anchor.as_ref().is_none_or(|anchor| anchor.head != head);
        if has_changed {
            log.sync()?;
        }
        let expiry = log.plan_expiry(AgentConfig::load(home)?.audit_retention(), Time::now().0)?;
        // Without the control process, this thread would open the store's file and delay that process's start.
        if (has_changed || expiry.is_some()) && UnixStream::connect(home.control_socket()).is_ok() {
            self.advance(home, expiry)?;
        }
        Ok(reported?)
    }

    fn advance(&mut self, home: &Layout, expiry: Option<audit_log::Expiry>) -> Result<()> {
        let (store, host) = (home.store()?, audit::own_host(home)?);
        let anchor = anchor::advance(&store, &host, &audit::log(home), expiry)?;
        let report = |kind, message: String| {
            tracing::warn!("audit.check: {message}");
            events::record(&store, &Event::now(FIRST_NAME, kind, message))
        };
        metrics::AUDIT_DAMAGED.set(anchor.fault.is_some().into());
        let known_fault = self.anchor.as_ref().and_then(|anchor| anchor.fault);
        if let Some(fault) = anchor.fault.filter(|fault| Some(*fault) != known_fault) {
            report(
                "audit-verification-failed",
                format!("the audit log of {host} is damaged: {fault}"),
            )?;
        }
        self.anchor = Some(anchor);
        if expiry.is_some_and(|expiry| expiry.is_early) {
            metrics::AUDIT_OVERFLOWS.increment();
            if self
                .overflow_reported_at
                .is_none_or(|at| OVERFLOW_EVENT_INTERVAL < at.elapsed())
            {
                let message = format!("the audit log of {host} exceeds audit-max-size, so entries were deleted early");
                report("audit-retention-failed", message)?;
                self.overflow_reported_at = Some(Instant::now());
            }
        }
        Ok(())
    }
}
