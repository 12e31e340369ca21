//! A reader's part: it answers the writer's inspections, and pauses when the writer orders it to.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::local::{INSPECTION_TIMEOUT, LocalServer};
use super::protocol::{Connection, Request};
use super::state::Pausing;
use crate::activity::{Activity, Hold, Inspection, Inspector};
use crate::config::Instance;
use crate::status::InstanceState;

/// A hold ends if the writer has not decided within this time.
const DECISION_TIMEOUT: Duration = INSPECTION_TIMEOUT.saturating_mul(2);
/// The endpoints wait for a reader that resumes. After this time it counts as one that starts, and its clients go elsewhere.
const RESUME_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns when this reader pauses. The hold has to last until its server has stopped, and the pause ends with the connection.
pub(crate) async fn until_ordered(
    instance: &Instance,
    pausing: &Pausing,
    inspector: Box<dyn Inspector>,
) -> (Hold, Connection) {
    let server = LocalServer::new(instance.folder.clone(), inspector);
    let resumed_by = Instant::now() + RESUME_TIMEOUT;
    loop {
        let is_resuming = pausing.status.borrow().is_paused;
        let (inspection, mut writer) = tokio::select! {
            request = pausing.next_inspection() => request,
            () = sleep_until(resumed_by), if is_resuming => {
                pausing.end();
                continue;
            }
        };
        match answer(pausing, &server, inspection, &mut writer).await {
            Ok(Some(hold)) => {
                pausing.note_paused();
                return (hold, writer);
            }
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "pause.inspect: the writer has not ordered a pause"),
        }
    }
}

/// Returns the hold if the writer orders the pause.
async fn answer(
    pausing: &Pausing,
    server: &LocalServer,
    inspection: Inspection,
    writer: &mut Connection,
) -> io::Result<Option<Hold>> {
    let is_available = || pausing.status.borrow().state == InstanceState::Available;
    let (activity, hold) = match is_available() {
        true => server.inspect(inspection).await,
        false => (
            Activity::of_obstacles(vec!["a server that is starting".to_owned()]),
            None,
        ),
    };
    writer.send(&activity).await?;
    let Some(hold) = hold else { return Ok(None) };
    let order: Request = writer.receive(DECISION_TIMEOUT).await?;
    // A promotion may have begun in the meantime.
    Ok((order == Request::Pause && is_available()).then_some(hold))
}
