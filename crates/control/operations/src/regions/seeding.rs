//! Follows the seeding of a new secondary.

use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{global, validation};
use control_api::require;
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, probe};
use global_state::report::State;

use crate::context::Context;
use crate::global::instance;

/// How long the caller waits while nothing is copied. The receiver keeps trying.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Reports the progress until the cluster has its volume and receives the primary's log.
pub(crate) fn wait(context: &Context<'_>, layout: &Layout) -> Result<()> {
    let (mut copied, mut was_seeding) = (None, false);
    let mut wait = Wait::up_to(STALL_TIMEOUT).with_costly_probes();
    while let Some(primary) = global::other_primary(layout)? {
        // Without the agent, nothing starts the receiver.
        daemon::list(layout)?;
        // A receiver that does not answer is still starting.
        let status = probe::instance_status_blocking(layout, &validation::writer(&Cluster::load(layout)?)?.name)
            .unwrap_or_default();
        let view = instance::observe(layout).unwrap_or_default();
        let report = view
            .and_then(|mut view| view.regions.remove(&view.record.region)?.report)
            .unwrap_or_default();
        was_seeding |= report.state == State::Seeding;
        // A region that was seeded earlier also starts while its primary is unreachable.
        if status.accepts_clients() && (report.state == State::Streaming || !was_seeding) {
            break;
        }
        if let Some(transfer) = report.transfer.filter(|transfer| Some(transfer.bytes) != copied) {
            copied = Some(transfer.bytes);
            wait.note_progress();
            context.progress(
                &format!("seeding from {primary}"),
                transfer.bytes,
                transfer.bytes_expected.max(transfer.bytes),
            );
        }
        require!(wait.pause(), Timeout, "the seeding from {primary} makes no progress{}",
            report.problem.or(status.failure).map(|problem| format!(": {problem}")).unwrap_or_default();
            "it continues in the background, and `borealis global` shows its state; each region must reach the other's gateways");
    }
    Ok(())
}
