//! The instance process, for a database of any engine: one server, its log shipper and its page broker.
//!
//! It lives in reigns (`docs/protocol.md`): each takes an epoch, opens the volume, has the engine start a server at the end of the
//! log, and ships that server's log until something breaks. Then it kills the server to the last process, and the next reign begins.
//! A reign that finds a later one in its place ends the process.
//!
//! | module | job |
//! |---|---|
//! | [`database`] | all that it asks of an engine |
//! | `reign`, `epoch`, `pauses` | one reign from its epoch to its end, and when the next one begins |
//! | `creation` | a new volume |
//! | `open`, `shipping`, `holding` | the state machines of `volume`, carried out |
//! | `copies`, `fleet`, `metadata` | connections to the copies, to all storage nodes, to the metadata store |
//! | [`catalog`], [`route`] | sizes of forks, and which groups get a log record |
//! | [`state`], [`log`] | catalog, pages and log, read without a server |
//! | [`broker`], `read_ahead`, [`pages`], `groups` | pages for backends |
//! | `floor` | what no reader needs any more |
//! | [`status`], [`metrics`], `sampling` | what the instance tells about itself |

pub mod broker;
pub mod catalog;
pub mod config;
mod copies;
mod creation;
pub mod database;
mod ended;
mod epoch;
#[cfg(test)]
mod fake_node;
mod fleet;
mod floor;
mod groups;
mod holding;
pub mod log;
mod metadata;
pub mod metrics;
mod open;
pub mod pages;
mod pauses;
mod read_ahead;
mod reign;
pub mod route;
mod sampling;
mod shipping;
pub mod state;
pub mod status;
pub mod system;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use control_plane::Client;
use tokio::sync::watch;
use tokio::time::Instant;

use config::Instance;
use database::Database;
pub use ended::{Ended, broken};
use fleet::FleetWatch;
use metrics::{INSTANCE, REIGNS, REIGNS_BROKEN};
pub use pauses::PAUSE_LONG_MAX;
use pauses::{Pauses, Stage};
use reign::Process;
use status::{InstanceState, InstanceStatus};

/// Why an instance process ended by itself.
#[derive(Debug, thiserror::Error)]
pub enum InstanceError {
    /// Another instance is the writer. Exit code 3: nobody shall start this one again.
    #[error("{0}: this instance is over, and what it had not committed is gone")]
    Replaced(String),
    /// It cannot work at all.
    #[error("{0}")]
    Fatal(String),
}

/// Runs the instance, and serves its metrics on their address, until `stop` says so.
pub async fn run(
    instance: Instance,
    database: impl Database,
    metrics_address: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Result<(), InstanceError> {
    let status = Rc::new(RefCell::new(InstanceStatus {
        name: instance.name.clone(),
        process_pid: std::process::id(),
        address: instance.address.clone(),
        ..InstanceStatus::default()
    }));
    let serving = tokio::task::spawn_local({
        let (socket, status) = (instance.status_socket.clone(), status.clone());
        async move {
            if let Err(error) = status::serve(&socket, status).await {
                tracing::error!(%error, "status.serve");
            }
        }
    });
    let control = Client::new(&instance.control_socket);
    let process = Process {
        watch: FleetWatch::start(&control, &instance.caller),
        instance,
        database,
        control,
        status,
        stage: Cell::new(Stage::Opening),
    };
    let measured = telemetry::metrics::serve(metrics_address, INSTANCE, |scrape| {
        sampling::look_up(&process.instance.limits, &process.status, scrape);
        process.database.measure(scrape);
    });
    let ended = tokio::select! {
        ended = reigns(&process, stop) => ended,
        never = measured => match never {},
    };
    serving.abort();
    ended
}

async fn reigns(process: &Process<impl Database>, mut stop: watch::Receiver<bool>) -> Result<(), InstanceError> {
    let mut pauses = Pauses::default();
    loop {
        let began = Instant::now();
        REIGNS.increment();
        let (why, is_refused) = match process.reign(stop.clone()).await {
            Ended::Stopped => return Ok(()),
            Ended::Replaced(why) => {
                tracing::error!(%why, "instance.replaced");
                return Err(InstanceError::Replaced(why));
            }
            Ended::Unusable(why) => return Err(InstanceError::Fatal(why)),
            Ended::Broken(why) => (why, false),
            Ended::Refused(why) => (why, true),
        };
        REIGNS_BROKEN.increment();
        let pause = pauses.after(process.stage.get(), began.elapsed());
        tracing::error!(%why, again_in = ?pause, "reign.end");
        {
            let status = &mut *process.status.borrow_mut();
            (status.state, status.role, status.postmaster_pid) = (InstanceState::Starting, None, None);
            status.activity = match pause.as_secs() {
                0 => format!("starting again: {why}"),
                seconds => format!("starting again in {seconds} s: {why}"),
            };
            status.failure = is_refused.then(|| format!("{why}\nhint:  {}", process.database.hint()));
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            // An operator who puts it right need not wait.
            () = process.database.settings_changed(), if is_refused => process.status.borrow_mut().failure = None,
            _ = stop.wait_for(|stop| *stop) => return Ok(()),
        }
    }
}
