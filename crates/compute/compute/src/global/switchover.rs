//! The primary's part in a switchover: one epoch drains its server, and the next one hands the recovered volume over.
//!
//! Invariant: this region writes again only in a later epoch, whose duty follows from the stored record. It therefore does not matter
//! whether this process learns the outcome of the hand-over.

use std::pin::Pin;
use std::time::Duration;

use global_state::config::{SILENCE_MAX, SWITCHOVER_STALL_MAX};
use global_state::peer::Question;
use global_state::protocol::Order;
use global_state::report::State;
use global_state::{Opened, Record};
use tokio::time::timeout;
use units::Lsn;
use wire_format::feed::Drain;

use crate::async_commits::{AsyncCommits, LaterCommits};
use crate::database::{Database, Server};
use crate::ended::{Ended, broken};
use crate::epoch::patiently;
use crate::mesh::Mesh;
use crate::metrics::GLOBAL_SWITCHOVERS;
use crate::process::Process;

/// What a step of the drain may take beyond its own limit.
const STEP_SLACK: Duration = Duration::from_millis(500);
const PING_PAUSE: Duration = Duration::from_millis(20);

/// The drain of a writer's server, while a switchover is requested.
#[derive(Default)]
pub(crate) struct Draining(Option<Pin<Box<dyn Future<Output = ()>>>>);

impl Draining {
    /// Begins the drain after a request, and abandons it after a cancellation.
    pub(crate) fn follow(&mut self, mesh: &Mesh, server: &impl Server, commits: &AsyncCommits) {
        if !mesh.is_switching_over() {
            self.0 = None;
        } else if self.0.is_none() {
            let steps = [Drain::Finish, Drain::Hold].map(|step| (step, server.drain(step)));
            let barrier = commits.barrier(LaterCommits::Synchronous);
            self.0 = Some(Box::pin(async {
                // This has no time limit. Without a write quorum, the next epoch could not hand the volume over either.
                if let Err(error) = barrier.await {
                    tracing::error!(%error, "switchover.drain: asynchronous commits may be lost");
                }
                for (step, draining) in steps {
                    tracing::info!(?step, "switchover.drain");
                    if timeout(step.limit() + STEP_SLACK, draining).await.is_err() {
                        tracing::warn!(?step, "switchover.drain: the server does not answer");
                    }
                }
            }));
        }
    }

    /// Returns when the server is drained. Cancel-safe.
    pub(crate) async fn finished(&mut self, mesh: &Mesh) {
        match &mut self.0 {
            Some(draining) if mesh.is_switching_over() => draining.await,
            _ => std::future::pending().await,
        }
        self.0 = None;
        mesh.crash_point("switchover-drained");
    }
}

impl<D: Database> Process<'_, D> {
    /// Stores the next term once the region `to` has the whole log, or cancels the switchover if that region makes no progress.
    pub(super) async fn hand_over(&self, to: &str, opened: Opened) -> Result<(), Ended> {
        let (mesh, term, mut durable) = (&*self.mesh, self.mesh.term(), Lsn::ZERO);
        mesh.note_state(State::HandingOver, None);
        while durable != opened.end {
            let Ok(reached) = timeout(SWITCHOVER_STALL_MAX, progress_of(mesh, to, durable)).await else {
                tracing::warn!(to, %durable, end = %opened.end, "switchover.cancel: the region makes no progress");
                let cancelled = mesh.carry_out(&Order::CancelSwitchover).await;
                return cancelled.map_err(|refusal| broken("cancel the switchover", &refusal));
            };
            durable = reached;
        }
        mesh.crash_point("switchover-caught-up");
        let hand_over = |record: &mut Option<Record>| {
            record
                .as_mut()
                .is_some_and(|record| record.hand_over(opened, to, term, durable))
        };
        if patiently(&self.status, async || mesh.update(Some(opened.epoch), hand_over).await).await? {
            mesh.crash_point("switchover-stored");
            GLOBAL_SWITCHOVERS.increment();
            mesh.note_opened(opened.epoch, opened);
            // The connections send the term before the end of this epoch occupies the thread.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// Waits until a region is durable beyond `known` in this term. It has to answer first: after a hand-over on the strength of a report
/// from before a broken link, no region would write.
async fn progress_of(mesh: &Mesh, region: &str, known: Lsn) -> Lsn {
    while known == Lsn::ZERO && mesh.call(region, Question::Ping, SILENCE_MAX).await.is_err() {
        tokio::time::sleep(PING_PAUSE).await;
    }
    let further = || {
        Some(
            mesh.report_of(region)
                .filter(|report| report.term == mesh.term() && known < report.durable)?
                .durable,
        )
    };
    mesh.until(further).await
}
