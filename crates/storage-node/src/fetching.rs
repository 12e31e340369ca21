//! The threads that fetch what a restore has left in an archive, and the reads that wait for it.
//!
//! Invariants:
//! - No thread that serves reads waits for an archive: a store that is away delays only the reads that need it.
//! - What a read waits for is fetched by threads of its own, and never behind the rest.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use page_store::Fetch;
use tokio::sync::watch;
use wire_format::message::{Refusal, Response};
use wire_format::versions::Origin;

use crate::metrics::{FETCH_FAILED, FETCHED_BYTES};
use crate::node::Node;
use crate::reads::{self, ReadWork};
use crate::{copies, upkeep};

/// Threads for the pieces that reads wait for, and for all others.
const AWAITED_THREADS: u64 = 8;
const BACKGROUND_THREADS: u64 = 4;
/// How long a read waits before its asker hears what it waits for. The piece is fetched all the same.
const WAITING_LIMIT: Duration = Duration::from_millis(800);
/// Reads that wait at once; further ones are refused.
const WAITING_MAX: usize = 1024;
/// The pause after a piece that could not be had.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// How often a thread that nobody wakes looks for work, and whether the node stops.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// The way to the archives that sparse layers name. Errors say which store it is, and tell no secret.
pub trait Archives: Send + Sync {
    /// What people call an archive.
    fn name(&self, archive: u64) -> String;

    /// So many bytes from there on, or fewer if the object ends before. It may take long.
    fn read(&self, from: Origin, bytes: u64) -> Result<Bytes, String>;

    /// The error for bytes that are not those that were written there.
    fn changed(&self, at: Origin) -> String;

    /// An error while the node's disk has no room for what nobody waits for.
    fn require_room(&self) -> Result<(), String>;
}

/// What the threads of a node share of it.
pub(crate) struct Fetching {
    archives: Box<dyn Archives>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Reads, each with since when it waits.
    waiting: Vec<(ReadWork, Instant)>,
    /// Counts the reads that began to wait, and the pieces that came.
    changes: u64,
    /// By archive: why the last piece of it could not be had.
    errors: BTreeMap<u64, String>,
}

impl Fetching {
    pub(crate) fn new(archives: Box<dyn Archives>) -> Fetching {
        Fetching {
            archives,
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        state.changes += 1;
        self.changed.notify_all();
    }

    /// Waits for a change that `seen` does not count yet, or for the time of the next look.
    fn wait(&self, seen: &mut u64) {
        let waited = (self.changed).wait_timeout_while(self.state(), LOOK_PAUSE, |state| state.changes == *seen);
        *seen = waited.unwrap_or_else(PoisonError::into_inner).0.changes;
    }

    /// Has a read carried out when its pieces are here. Gives it back if too many wait.
    pub(crate) fn hold(&self, work: ReadWork) -> Option<ReadWork> {
        if WAITING_MAX <= self.state().waiting.len() {
            return Some(work);
        }
        self.change(|state| state.waiting.push((work, Instant::now())));
        None
    }

    /// What a read is answered with that waits no longer for a piece of this archive.
    pub(crate) fn refusal(&self, archive: u64) -> Response {
        let error = self.state().errors.get(&archive).cloned();
        let what = error.unwrap_or_else(|| format!("{} has not given it yet", self.archives.name(archive)));
        let what = format!("it is not fetched from the backup: {what}");
        Response::Refused(Refusal::NotFetched { what })
    }

    /// Why some archive gives nothing just now.
    pub(crate) fn error(&self) -> Option<String> {
        self.state().errors.values().next().cloned()
    }
}

/// Runs until the node stops. The threads that fetch live only while there is something to fetch.
pub(crate) fn run(node: &Arc<Node>, stop: &watch::Receiver<bool>) -> io::Result<()> {
    let mut running: Option<Arc<AtomicBool>> = None;
    let mut seen = 0;
    while !*stop.borrow() {
        match (node.store.has_unfetched(), running.take()) {
            (true, None) => running = Some(start(node)?),
            (false, Some(is_wanted)) => {
                is_wanted.store(false, Ordering::Relaxed);
                node.fetching.state().errors.clear();
                tracing::info!("archive.fetch: everything is here");
            }
            (_, same) => running = same,
        }
        node.fetching.wait(&mut seen);
        answer_waiting(node);
    }
    if let Some(is_wanted) = running {
        is_wanted.store(false, Ordering::Relaxed);
    }
    Ok(())
}

/// Starts threads that fetch for as long as the answer says.
fn start(node: &Arc<Node>) -> io::Result<Arc<AtomicBool>> {
    let is_wanted = Arc::new(AtomicBool::new(true));
    for number in 0..AWAITED_THREADS + BACKGROUND_THREADS {
        let (node, is_wanted) = (node.clone(), is_wanted.clone());
        let work = if number < AWAITED_THREADS {
            fetch_awaited
        } else {
            fetch_rest
        };
        let named = thread::Builder::new().name("fetch".to_owned());
        named.spawn(move || work(&node, &is_wanted))?;
    }
    Ok(is_wanted)
}

fn answer_waiting(node: &Node) {
    let mut waiting = std::mem::take(&mut node.fetching.state().waiting);
    waiting.retain(|(work, since)| {
        let response = match reads::try_answer(node, &work.request) {
            Ok(response) => response,
            Err(archive) if WAITING_LIMIT <= since.elapsed() => node.fetching.refusal(archive),
            Err(_) => return true,
        };
        work.reply.send(&reads::counted(&work.request, response));
        false
    });
    node.fetching.state().waiting.append(&mut waiting);
}

fn fetch_awaited(node: &Node, is_wanted: &AtomicBool) {
    let mut seen = 0;
    while is_wanted.load(Ordering::Relaxed) {
        match node.store.awaited_fetch() {
            Some(piece) => fetch(node, piece, Ok(())),
            None => node.fetching.wait(&mut seen),
        }
    }
}

/// It yields to all other threads, and rests while log comes in, as repair does.
fn fetch_rest(node: &Node, is_wanted: &AtomicBool) {
    upkeep::yield_to_others();
    while is_wanted.load(Ordering::Relaxed) {
        let room = node.fetching.archives.require_room();
        match node.store.next_fetch() {
            Some(piece) => {
                let bytes = piece.bytes();
                fetch(node, piece, room);
                copies::rest(node, BACKGROUND_THREADS * bytes);
            }
            None => thread::sleep(LOOK_PAUSE),
        }
    }
}

/// A piece that fails stays taken during the pause: it keeps one thread from others at most.
fn fetch(node: &Node, mut piece: Fetch, room: Result<(), String>) {
    let archive = piece.origin().archive;
    match bring(node, &mut piece, room) {
        Ok(()) => node.fetching.change(|state| drop(state.errors.remove(&archive))),
        Err(error) => {
            FETCH_FAILED.increment();
            if node.fetching.state().errors.insert(archive, error.clone()).is_none() {
                tracing::warn!(error, "archive.fetch: it is tried again");
            }
            thread::sleep(FAILURE_PAUSE);
        }
    }
}

fn bring(node: &Node, piece: &mut Fetch, room: Result<(), String>) -> Result<(), String> {
    if node.store.find_fetched(piece).map_err(|error| error.to_string())? {
        return Ok(());
    }
    let archives = &node.fetching.archives;
    let bytes = room.and_then(|()| archives.read(piece.origin(), piece.bytes()))?;
    FETCHED_BYTES.add(bytes.len() as u64);
    match node.store.take_fetched(piece, &bytes) {
        Ok(true) => Ok(()),
        Ok(false) => Err(archives.changed(piece.origin())),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// For a node that nothing is restored on.
    pub(crate) struct NoArchives;

    impl Archives for NoArchives {
        fn name(&self, _: u64) -> String {
            unreachable!("no layer is sparse")
        }

        fn read(&self, _: Origin, _: u64) -> Result<Bytes, String> {
            unreachable!("no layer is sparse")
        }

        fn changed(&self, _: Origin) -> String {
            unreachable!("no layer is sparse")
        }

        fn require_room(&self) -> Result<(), String> {
            unreachable!("no layer is sparse")
        }
    }
}
