//! The threads that fetch what a restore has left in an archive, and the reads that wait for it.
//!
//! Invariants:
//! - No thread that serves reads waits for an archive: a store that is away delays only the reads that need it.
//! - What a read waits for is fetched by threads of its own, and never behind the rest.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use page_store::Fetch;
use tokio::sync::watch;
use wire_format::Request;

use crate::archives::LOOK_PAUSE;
use crate::metrics::{FETCH_FAILED, FETCHED_BYTES};
use crate::node::Node;
use crate::{copies, reads, upkeep};

/// Threads for the pieces that reads wait for, and for all others.
const AWAITED_THREADS: u64 = 16;
const BACKGROUND_THREADS: u64 = 4;
/// The latter rest for so long after a read has waited, and while a fork is made: they share the store, the disk and the processors.
const GIVING_WAY: Duration = Duration::from_secs(1);
/// One of them goes on at this pace nevertheless: reads without end keep no restore from ending.
const GIVING_WAY_BYTES_PER_SECOND: f64 = 4e6;
/// The first seconds belong to the first queries. A node that gives way fetches nothing else then, and the other nodes keep to that
/// pace, because they share the store with it.
const WARM_UP: Duration = Duration::from_secs(15);
/// How long a read waits before its asker hears what it waits for. The piece is fetched all the same.
const WAITING_LIMIT: Duration = Duration::from_millis(800);
/// The same for pages, within an instance's `hedge_ms`: after a longer silence it would have another copy fetch the piece, too.
const PAGES_WAITING_LIMIT: Duration = Duration::from_millis(20);
/// The time between two checks while there is nothing to fetch. A restore or a waiting read wakes the thread earlier.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a piece that could not be had.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Runs until the node stops. The threads that fetch live only while there is something to fetch.
pub(crate) fn run(node: &Arc<Node>, stop: &watch::Receiver<bool>) -> io::Result<()> {
    let mut running: Option<Arc<AtomicBool>> = None;
    let mut seen = 0;
    while !*stop.borrow() {
        match (node.store.has_unfetched(), running.take()) {
            (true, None) => running = Some(start(node)?),
            (false, Some(is_wanted)) => {
                is_wanted.store(false, Ordering::Relaxed);
                tracing::info!("archive.fetch: everything is here");
            }
            (_, same) => running = same,
        }
        node.fetching.retain_errors(|layer| node.store.is_unfetched(layer));
        let pause = if node.fetching.was_awaited_within(LOOK_PAUSE) {
            PAGES_WAITING_LIMIT / 2
        } else if running.is_some() || node.is_forking() {
            LOOK_PAUSE
        } else {
            IDLE_PAUSE
        };
        node.fetching.wait(&mut seen, pause);
        answer_waiting(node);
        node.fetching.note_demand();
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
        let named = thread::Builder::new().name("fetch".to_owned());
        named.spawn(move || match number {
            ..AWAITED_THREADS => fetch_awaited(&node, &is_wanted),
            _ => fetch_rest(&node, &is_wanted, number == AWAITED_THREADS),
        })?;
    }
    Ok(is_wanted)
}

fn answer_waiting(node: &Node) {
    node.fetching.retain_waiting(|work, since| {
        let limit = match work.request {
            Request::ReadPages { .. } | Request::ReadPageList { .. } => PAGES_WAITING_LIMIT,
            _ => WAITING_LIMIT,
        };
        let response = match reads::try_answer(node, &work.request) {
            Ok(response) => response,
            Err(archive) if limit <= since.elapsed() => node.fetching.refusal(archive),
            Err(_) => return true,
        };
        work.reply.send(&reads::counted(&work.request, response));
        false
    });
}

/// A thread that finds work wakes the next one, so only as many wake as there is work for.
fn fetch_awaited(node: &Node, is_wanted: &AtomicBool) {
    while is_wanted.load(Ordering::Relaxed) {
        match node.store.awaited_fetch() {
            Some(piece) => {
                node.fetching.note_demand();
                fetch(node, piece, Ok(()));
            }
            None => node.fetching.wait_for_demand(IDLE_PAUSE),
        }
    }
}

/// It yields to all other threads, and rests while log comes in, as repair does.
fn fetch_rest(node: &Node, is_wanted: &AtomicBool, is_steady: bool) {
    upkeep::yield_to_others();
    let began = Instant::now();
    while is_wanted.load(Ordering::Relaxed) {
        let gives_way = node.is_forking() || node.fetching.was_awaited_within(GIVING_WAY);
        let is_warming_up = began.elapsed() < WARM_UP;
        let is_slow = gives_way || is_warming_up;
        if (gives_way && is_warming_up) || (is_slow && !is_steady) {
            thread::sleep(LOOK_PAUSE);
            continue;
        }
        let room = node.fetching.archives.require_room();
        match node.store.next_fetch() {
            Some(piece) => {
                let bytes = piece.bytes();
                fetch(node, piece, room);
                match is_slow {
                    true => thread::sleep(Duration::from_secs_f64(bytes as f64 / GIVING_WAY_BYTES_PER_SECOND)),
                    false => copies::rest(node, BACKGROUND_THREADS * bytes),
                }
            }
            None => thread::sleep(LOOK_PAUSE),
        }
    }
}

/// A piece that fails stays taken during the pause: it keeps one thread from others at most.
fn fetch(node: &Node, mut piece: Fetch, room: Result<(), String>) {
    let archive = piece.origin().archive;
    match bring(node, &mut piece, room) {
        Ok(()) => node.fetching.note_piece(archive),
        Err(_) if !node.store.is_unfetched(piece.layer()) => {}
        Err(error) => {
            FETCH_FAILED.increment();
            node.fetching.note_error(archive, piece.layer(), &error);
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
