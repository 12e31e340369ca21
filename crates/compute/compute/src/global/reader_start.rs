//! Where a reader in a secondary region starts. Only the primary's writer knows which transactions are running.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use global_state::peer::{Answer, Question};
use tokio::sync::watch;
use tokio::time::sleep;
use units::Lsn;
use wire_format::feed::StartingPoint;

use crate::mesh::Mesh;
use crate::task::Task;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a point is offered once this region has reached it, which covers a reader's pause between two attempts. It is also the
/// pause after a failed request.
const OFFER_TIME: Duration = Duration::from_millis(500);

/// Fetches one starting point at a time. That outlives the readers' attempts, which may be shorter than the region's lag.
#[derive(Default)]
pub(super) struct ReaderStart {
    /// The region's durable LSN at the time of the request, which the point does not precede.
    fetching: Option<(Lsn, Task)>,
    offered: Rc<RefCell<Option<StartingPoint>>>,
}

impl ReaderStart {
    /// The point, if this region has reached it. Otherwise one is requested.
    pub(super) fn poll(&mut self, mesh: &Rc<Mesh>, durable: watch::Receiver<Lsn>) -> Option<StartingPoint> {
        if self.hold() == Lsn::MAX {
            let (mesh, offered, hold) = (mesh.clone(), self.offered.clone(), *durable.borrow());
            let task = Task::spawn(async move {
                offered.replace(fetch(&mesh, durable).await);
                sleep(OFFER_TIME).await;
                offered.take();
            });
            self.fetching = Some((hold, task));
        }
        self.offered.borrow().clone()
    }

    /// The highest GC horizon at which a reader can still start at the point.
    pub(super) fn hold(&self) -> Lsn {
        let fetching = self.fetching.as_ref().filter(|(_, task)| !task.is_finished());
        fetching.map_or(Lsn::MAX, |(hold, _)| *hold)
    }
}

async fn fetch(mesh: &Mesh, mut durable: watch::Receiver<Lsn>) -> Option<StartingPoint> {
    let primary = mesh.record()?.shared.primary().to_owned();
    let answer = mesh.call(&primary, Question::StartingPoint, CALL_TIMEOUT).await;
    match answer.inspect_err(|refusal| tracing::debug!(%refusal, "global.starting_point")) {
        Ok(Answer::StartingPoint { term, at, state }) if term == mesh.term() => {
            durable.wait_for(|durable| at <= *durable).await.ok()?;
            Some(StartingPoint {
                at,
                state: state.into(),
            })
        }
        _ => None,
    }
}
