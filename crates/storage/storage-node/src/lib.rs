//! A storage node: the shell around its segments.
//!
//! One thread owns the journal: it takes whatever is queued, lets the segments decide, writes everything at once, syncs once,
//! and only then lets the answers go. It serves the connections that log arrives on by itself. All other connections are
//! served by the thread that calls [`run`], and reads have threads of their own: they never wait for a sync. Background
//! work has one more, and so have giving and taking the versions of whole segments.
//!
//! | module | job |
//! |---|---|
//! | [`config`] | the node's configuration |
//! | `contained` | the engine, whose panics are errors |
//! | `identity` | whose files these are |
//! | [`load`] | how loaded the node is |
//! | `node` | the segments and the store, shared by all threads |
//! | `group_commit` | the journal thread |
//! | `ticks` | when the journal thread lets time pass for the segments |
//! | `farewell` | the end of a node that is asked to end |
//! | `reads`, `read_queue` | the reading threads, and what waits for them |
//! | `scans` | the threads that evaluate parallel queries |
//! | `network`, `answers` | connections of instances and peers, and the way back on each |
//! | `permission`, `sharing` | what other hosts and regions may request |
//! | `streaming`, `subscribers` | the threads that send batches to other regions |
//! | `peers` | questions to other nodes |
//! | `copies` | the threads that give and take the versions of whole segments |
//! | `archives` | the way to archives, and the reads that wait for them |
//! | `fetching` | the threads that fetch what a restore has left in an archive |
//! | `upkeep`, `bursts` | the background thread, and how it recognizes a load |
//! | [`reencryption`] | that thread's steps of re-encryption, and their progress |
//! | `scrub` | the thread that reads everything at rest again |
//! | `repair` | the thread that takes what was lost at rest from peers |
//! | [`metrics`] | what it tells in numbers |

mod answers;
mod archives;
mod bursts;
pub mod config;
mod contained;
mod copies;
mod disk_space;
mod error;
mod farewell;
mod fetching;
mod group_commit;
mod handshakes;
mod identity;
mod last_pass;
pub mod load;
pub mod metrics;
mod network;
mod node;
mod passes;
mod peers;
mod permission;
mod read_queue;
mod reads;
pub mod reencryption;
mod repair;
mod sampling;
mod scans;
mod scrub;
mod sharing;
mod streaming;
mod subscribers;
mod ticks;
mod upkeep;
mod work;

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;

use encryption::Keyring;
use engine::Engine;
use io::RealDisk;
use node_core::Engines;
use node_link::Caller;
use page_store::{PageStore, StoreConfig};
use supervision::Daemon;
use tokio::sync::{mpsc, oneshot, watch};

pub use archives::Archives;
pub use config::StorageConfig;
use contained::Contained;
pub use engine::Scanner;
pub use error::StorageError;
pub use error::{FORMAT_VERSION, IdentityError};
use last_pass::LastPass;
use metrics::STORAGE;
pub use network::GREETING_LIMIT;
use network::Served;
use node::Node;
pub use page_store::STORE_VERSION;
use read_queue::ReadQueue;
pub use sharing::{Sharing, SharingAnswer};

/// Runs the node, and serves its metrics on their address, until `stop` says so. Everything acknowledged is on disk at any moment: a farewell only spares the next start some reading.
pub fn run(
    config: StorageConfig,
    engines: Vec<Arc<dyn Engine>>,
    scanners: Vec<Arc<dyn Scanner>>,
    archives: Box<dyn Archives>,
    keyring: Keyring,
    metrics_address: Option<SocketAddr>,
    stop: watch::Receiver<bool>,
) -> Daemon<StorageError> {
    Box::pin(serve(
        config,
        engines,
        scanners,
        archives,
        keyring,
        metrics_address,
        stop,
    ))
}

async fn serve(
    config: StorageConfig,
    engines: Vec<Arc<dyn Engine>>,
    scanners: Vec<Arc<dyn Scanner>>,
    archives: Box<dyn Archives>,
    keyring: Keyring,
    metrics_address: Option<SocketAddr>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), StorageError> {
    let credentials = config.credentials()?;
    let caller = Caller {
        credentials: credentials.clone(),
        addresses: config.addresses.clone(),
    };
    let _lock = identity::take(&config.directory, &config)?;
    let disk = Arc::new(RealDisk::new(&config.directory));
    let contained = |engine| Arc::new(Contained(engine)) as Arc<dyn Engine>;
    let engines = Engines(engines.into_iter().map(contained).collect());
    // The control process hears of a node that is only starting: this thread serves others meanwhile.
    let (limits, choice) = (
        StoreConfig {
            keyring,
            ..config.store()
        },
        engines.clone(),
    );
    let opening = tokio::task::spawn_blocking(move || PageStore::open(disk, limits, choice));
    let opened = opening.await.map_err(|error| StorageError::Thread(error.into()))??;
    let node = Arc::new(Node::new(&config, opened, engines, archives)?);
    tracing::info!(node = %config.name, address = %config.listen, segments = node.segment_count(), "node.start");

    let (work, work_queue) = mpsc::channel(group_commit::QUEUE_MAX);
    let read_queue = ReadQueue::open(reads::QUEUE_MAX, config.read_threads_max(), reads::THREAD_IDLE_TIME);
    let (copies, copy_queue) = mpsc::channel(reads::QUEUE_MAX);
    let (shares, share_queue) = mpsc::channel(reads::QUEUE_MAX);
    let (versions, version_queue) = mpsc::channel(copies::QUEUE_MAX);
    let (questions, question_queue) = mpsc::channel(peers::QUEUE_MAX);
    let (logs, log_connections) = mpsc::channel(config.connections_max);
    let served = Served {
        node: node.clone(),
        work: work.clone(),
        reads: read_queue.0.clone(),
        scans: scans::Scans::new(&config, &node, scanners),
        copies,
        shares,
        hosts: config.remote.as_ref().map(|(link, _)| link.clone()),
    };
    let named = |name: &str| thread::Builder::new().name(name.to_owned());
    let (closed, journal_closed) = oneshot::channel();
    {
        let served = served.clone();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(StorageError::Thread)?;
        let journal = move || {
            if let Err(reason) = runtime.block_on(group_commit::run(served, work_queue, log_connections, questions)) {
                // If nobody waits for it, the node is ending anyway.
                let _ = closed.send(reason);
            }
        };
        named("journal").spawn(journal).map_err(StorageError::Thread)?;
    }
    {
        let (node, read_queue) = (node.clone(), served.reads.clone());
        named("read")
            .spawn(move || reads::run(&node, &read_queue))
            .map_err(StorageError::Thread)?;
    }
    {
        let node = node.clone();
        named("share")
            .spawn(move || reads::share(&node, share_queue))
            .map_err(StorageError::Thread)?;
    }
    {
        let node = node.clone();
        named("give")
            .spawn(move || copies::give(&node, copy_queue))
            .map_err(StorageError::Thread)?;
    }
    {
        let (node, work) = (node.clone(), work.clone());
        named("take")
            .spawn(move || copies::take(&node, version_queue, &work))
            .map_err(StorageError::Thread)?;
    }
    {
        let (node, directory, stop) = (node.clone(), config.directory.clone(), stop.clone());
        named("upkeep")
            .spawn(move || upkeep::run(&node, &directory, &stop))
            .map_err(StorageError::Thread)?;
    }
    {
        let (node, stop) = (node.clone(), stop.clone());
        let fetch = move || fetching::run(&node, &stop).expect("the system gives a dozen threads");
        named("wait").spawn(fetch).map_err(StorageError::Thread)?;
    }
    {
        let (node, schedule, stop) = (node.clone(), config.scrub(), stop.clone());
        let last = LastPass::of(&config.directory);
        node.scrub.remember(last.read());
        named("scrub")
            .spawn(move || scrub::run(&node, schedule, &last, &stop))
            .map_err(StorageError::Thread)?;
    }
    {
        let (node, caller, work, stop) = (node.clone(), caller.clone(), work.clone(), stop.clone());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(StorageError::Thread)?;
        let repair = move || runtime.block_on(repair::run(&node, &caller, &work, &stop));
        named("repair").spawn(repair).map_err(StorageError::Thread)?;
    }
    // The journal thread ends with the last of its connections, but not before it has said farewell.
    let _connections = logs.clone();
    let answers = peers::Answers {
        work: work.clone(),
        versions,
    };
    let asking = tokio::spawn(peers::run(caller, question_queue, answers));
    let measured = telemetry::metrics::serve(metrics_address, STORAGE, |scrape| {
        sampling::look_up(&served, &config.directory, config.memory_bytes, scrape);
    });
    let serving = network::serve(&config, credentials, served.clone(), logs);
    let ended = tokio::select! {
        never = measured => match never {},
        ended = serving => ended,
        closed = journal_closed => Err(StorageError::JournalClosed(
            closed.unwrap_or_else(|_| "its thread ended without a reason".to_owned()),
        )),
        _ = stop.wait_for(|stop| *stop) => {
            farewell::say(node.clone(), work).await;
            Ok(())
        }
    };
    asking.abort();
    ended
}

#[cfg(test)]
mod tests;
