//! The instance process, for a database of any engine: one server, its log shipper and its page broker.
//!
//! It lives in writer epochs (`docs/internals/protocol.md`): each takes an epoch number, recovers the volume, has the
//! engine start a server at the end of the log, and ships that server's log until something breaks. Then it kills the
//! server to the last process, and the next writer epoch begins. A writer epoch that finds a later one in its place ends
//! the process. A reader has no writer epochs: it follows those of the writer.
//!
//! | module | job |
//! |---|---|
//! | [`database`] | all that it asks of an engine |
//! | `process`, `writer_epoch`, `epoch`, `idle`, `pauses` | one writer epoch from its beginning to its end, and when the next one begins |
//! | `maintenance` | what an epoch does for its volume at every tick, with or without a server |
//! | [`lease`] | the read lease, on several hosts |
//! | [`pausing`], [`activity`] | stops the servers of an idle cluster, and starts them again for the next client |
//! | [`writer_group`], [`fencing`] | an instance that is one of several writers, and how it fences another one |
//! | `keeping` | a writer epoch without a server, for a cluster that is stopped |
//! | `creation`, [`fork`], `backtrack`, `upgrade` | a new volume: empty, of another's history, of the cluster's own, or of another major version |
//! | `loading`, [`volume_reader`] | page images into a volume, and all pages out of it |
//! | [`target_search`], [`pin`] | where a fork can leave a volume, and what keeps that place meanwhile |
//! | `recovery`, `shipping`, `holding` | the state machines of `volume`, carried out |
//! | `group_commit`, `cpu_idle` | when the next flush is cut |
//! | `copies`, [`fleet`], `metadata` | connections to the copies, to all storage nodes, to the metadata store |
//! | [`catalog`], [`route`] | sizes of forks, and which groups get a log record |
//! | [`state`], [`log`] | catalog, pages and log, read without a server |
//! | [`broker`], `read_ahead`, [`pages`], `groups` | pages for backends |
//! | `feed` | the writer's log for readers, and their holds |
//! | `following`, `subscription`, `replay` | a reader: its server, its side of the feed, and how far it is |
//! | [`saved_volume`] | the descriptor for a reader that starts without the metadata store |
//! | [`drain`], `promotion` | the writer makes way, and a reader takes its place |
//! | `mesh`, `global` | the other regions of a global database, and an epoch that receives the primary's log |
//! | [`topology`] | the cluster as statements see it |
//! | [`files`], [`discarded`], [`server_log`] | for an engine's half: its folders, what writer epochs leave there, what its server says |
//! | [`memory`], [`capacity`] | how much memory the host has, and how much of it is assigned to this instance |
//! | `gc_horizon`, [`slots`] | what no reader or replication slot needs any more |
//! | [`status`], [`pause_marker`], [`metrics`], `sampling` | what the instance tells about itself |

pub mod activity;
pub mod async_commits;
mod backtrack;
pub mod broker;
pub mod capacity;
pub mod catalog;
pub mod config;
mod copies;
pub mod copy_rules;
mod cpu_idle;
pub mod creation;
pub mod database;
pub mod discarded;
pub mod drain;
mod ended;
mod epoch;
#[cfg(test)]
mod fake_node;
mod feed;
pub mod fencing;
pub mod files;
pub mod fleet;
mod following;
pub mod fork;
mod gc_horizon;
mod global;
mod group_commit;
mod groups;
mod holding;
mod idle;
mod keeping;
mod latency;
pub mod lease;
mod loading;
pub mod local_encryption;
pub mod log;
mod log_links;
mod maintenance;
pub mod memory;
mod mesh;
mod metadata;
pub mod metrics;
pub mod pages;
pub mod pause_marker;
mod pauses;
pub mod pausing;
pub mod pin;
mod process;
mod promotion;
mod read_ahead;
mod read_links;
pub mod read_threads;
mod recovery;
pub mod remote;
mod replay;
pub mod route;
mod sampling;
pub mod saved_volume;
mod scan_link;
mod scans;
pub mod secrets;
pub mod server_log;
mod shipping;
pub mod slots;
pub mod socket;
pub mod state;
pub mod status;
mod subscription;
pub mod system;
pub mod target_search;
pub mod task;
pub mod topology;
mod upgrade;
pub mod volume_reader;
mod writer_epoch;
pub mod writer_group;

use std::cell::{LazyCell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use server_user::Isolation;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::following::Followed;
use config::Instance;
use database::Database;
use metrics::{INSTANCE, WRITER_EPOCHS, WRITER_EPOCHS_BROKEN};
use pauses::{Pauses, Stage};
use pausing::Pausing;
use process::{Held, Process};
use status::{InstanceState, InstanceStatus};

pub use ended::{Ended, broken};
pub use pauses::PAUSE_LONG_MAX;

/// Why an instance process ended by itself.
#[derive(Debug, thiserror::Error)]
pub enum InstanceError {
    /// Another instance is the writer. Exit code 3: nobody shall start this one again.
    #[error("{0}: this instance is over, and what it had not committed is gone")]
    Replaced(String),
    /// Its writer epoch broke, and there are readers: the agent decides who takes the next epoch.
    #[error("{0}: a reader may take over")]
    SteppedDown(String),
    /// See [`Ended::OtherEngine`].
    #[error("{}", Ended::OtherEngine)]
    OtherEngine,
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
    lease::prepare(&instance)
        .map_err(|error| InstanceError::Fatal(format!("create the file of the read lease: {error}")))?;
    let status = Rc::new(RefCell::new(InstanceStatus {
        name: instance.name.clone(),
        process_pid: std::process::id(),
        encrypts_local_files: instance.encrypts_local_files,
        server_user: server_user::isolation().map(|isolation| match isolation {
            Isolation::On { user, .. } => Ok(user.id()),
            Isolation::Off(reason) => Err(reason.clone()),
        }),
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
    let (pausing, _answering) = Pausing::start(&instance.status_socket, status.clone())
        .map_err(|error| InstanceError::Fatal(format!("listen for requests to pause and resume: {error}")))?;
    let measured = telemetry::metrics::serve(metrics_address, INSTANCE, |scrape| {
        sampling::look_up(&instance.limits, &status, scrape);
        sampling::look_up_regions(&instance.topology, &status.borrow(), scrape);
        database.measure(scrape);
    });
    let working = async {
        // A reader does not watch the storage nodes.
        let process = LazyCell::new(|| Process::new(&instance, &database, status.clone(), pausing.clone()));
        let mut promoted = None;
        if readers(&instance)?.contains(&instance.name) {
            let followed = following::run(&instance, &database, &status, &pausing, &process, stop.clone()).await;
            match followed.map_err(InstanceError::Fatal)? {
                Followed::Stopped => return Ok(()),
                Followed::OtherEngine => return Err(InstanceError::OtherEngine),
                Followed::Promoted(reign) => promoted = Some(*reign),
                Followed::Named => status.borrow_mut().role = None,
            }
        }
        reigns(&process, promoted, stop).await
    };
    let ended = tokio::select! {
        ended = working => ended,
        never = measured => match never {},
    };
    pausing.end();
    serving.abort();
    ended
}

fn readers(instance: &Instance) -> Result<Vec<String>, InstanceError> {
    instance
        .readers
        .names()
        .map_err(|error| InstanceError::Fatal(error.to_string()))
}

async fn reigns<D: Database>(
    process: &Process<'_, D>,
    mut promoted: Option<(Held, D::Server)>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), InstanceError> {
    let mut pauses = Pauses::default();
    loop {
        let began = Instant::now();
        WRITER_EPOCHS.increment();
        let ended = match process.instance.is_keeper {
            true => process.keep(stop.clone()).await,
            false => process.run_writer_epoch(promoted.take(), stop.clone()).await,
        };
        let ended = process
            .instance
            .group
            .iter()
            .fold(ended, |ended, group| group.leave(ended));
        process.status.borrow_mut().holds_lease = None;
        process.status.borrow_mut().stalled_ms = 0;
        let is_failed_start = match ended {
            Ended::Broken(_) => process.stage.get() == Stage::Recovered,
            _ => matches!(ended, Ended::Refused(_)),
        };
        process.status.borrow_mut().failed_starts_count += u32::from(is_failed_start);
        process.pausing.end();
        process.mesh.note_end_of_epoch();
        let may_step_down = D::HAS_PHYSICAL_READERS
            && process.stage.get() == Stage::Available
            && !matches!(ended, Ended::QuorumLost(_) | Ended::RecordRefused(_));
        let (why, is_refused) = match ended {
            Ended::Stopped => return Ok(()),
            Ended::Backtracked | Ended::Reassigned | Ended::Renewed(_) => {
                let status = &mut *process.status.borrow_mut();
                (status.state, status.role, status.postmaster_pid) = (InstanceState::Starting, None, None);
                continue;
            }
            Ended::Replaced(why) => {
                tracing::error!(%why, "instance.replaced");
                return Err(InstanceError::Replaced(why));
            }
            Ended::OtherEngine => return Err(InstanceError::OtherEngine),
            Ended::Unusable(why) => return Err(InstanceError::Fatal(why)),
            Ended::Broken(why) | Ended::QuorumLost(why) => (why, false),
            Ended::RecordRefused(why) => {
                let without_hint = why.lines().next().unwrap_or_default().to_owned();
                process.status.borrow_mut().refused_record = Some(why);
                (without_hint, false)
            }
            Ended::Refused(why) => (why, true),
        };
        WRITER_EPOCHS_BROKEN.increment();
        // A receiver restarts as fast as a reader could replace it.
        if may_step_down && !process.status.borrow().is_receiver && !readers(process.instance)?.is_empty() {
            return Err(InstanceError::SteppedDown(why));
        }
        let pause = pauses.after(process.stage.get(), began.elapsed());
        tracing::error!(%why, again_in = ?pause, "writer_epoch.end");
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
            () = process.backtrack_ordered() => {}
            () = process.mesh.reassigned() => {}
            // An operator who puts it right need not wait.
            () = process.database.settings_changed(), if is_refused => process.status.borrow_mut().failure = None,
            _ = stop.wait_for(|stop| *stop) => return Ok(()),
        }
    }
}
