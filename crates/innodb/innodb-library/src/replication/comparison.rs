//! Compares the rows of all servers in the background, a few thousand in each round.
//!
//! The leading writer sends two messages in order with its commits. At the first, every server opens a snapshot. The second has the
//! leader's checksums, which the others compute too. No row is locked, and no server needs a connection to another.
//!
//! Invariant: a difference is reported only between snapshots of the same position. In any doubt the round is skipped.

mod parts;
mod snapshot;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant, UNIX_EPOCH};

use innodb_messages::COMPARISON_BYTES_MAX;
use innodb_messages::comparison::{self, DIFFERENCE};

use crate::instance::locked;
use parts::Part;
use snapshot::{Snapshot, View};

/// A round begins no further part after this time.
const ROUND_TIME: Duration = Duration::from_millis(40);
/// The pause after a round is this many times as long as the round, so the comparison takes at most 1% of one CPU.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// Without writes, a pass over all tables begins only at this interval.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);
/// A part's key has at most 3,072 bytes, which take twice as many as text.
const PART_BYTES_MAX: usize = 9000;

static SNAPSHOT: Mutex<Option<(u64, Snapshot)>> = Mutex::new(None);
static HAS_WRITES: AtomicBool = AtomicBool::new(false);

thread_local! {
    static IS_WRITING: Cell<bool> = const { Cell::new(false) };
}

type Checksums = Vec<(Part, u32)>;

/// Each names its round.
pub enum Message {
    /// All servers open a snapshot.
    Begin(u64),
    /// The leader has these checksums.
    Check(u64, Checksums),
}

impl Message {
    /// The message that a statement carries.
    pub fn of(statement: &[u8]) -> Option<Message> {
        let statement = str::from_utf8(statement.strip_prefix(b"DO ").and(Some(statement))?).ok()?;
        Some(match serde_json::from_slice(&comparison::message(statement)?).ok()? {
            (round, None) => Message::Begin(round),
            (round, Some(checksums)) => Message::Check(round, checksums),
        })
    }

    /// The bytes that are sent.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Message::Begin(round) => encode(*round, None),
            Message::Check(round, checksums) => encode(*round, Some(checksums)),
        }
    }
}

fn encode(round: u64, checksums: Option<&Checksums>) -> Vec<u8> {
    serde_json::to_vec(&(round, checksums)).expect("numbers and strings can be encoded")
}

/// This thread is about to change a table.
pub fn note_write() {
    IS_WRITING.set(true);
    request_pass();
}

/// A pass that has begun before the end of a transaction does not see its rows.
pub fn note_transaction_end() {
    if IS_WRITING.take() {
        request_pass();
    }
}

fn request_pass() {
    if !HAS_WRITES.load(Ordering::Relaxed) {
        HAS_WRITES.store(true, Ordering::Relaxed);
    }
}

/// Runs rounds for as long as the server does. `send` also calls [`open_snapshot`] at the position of [`Message::Begin`].
pub fn lead(send: fn(Message) -> Option<()>) {
    let (mut pending, mut pass_began, mut took) = (Vec::new(), Instant::now(), Duration::ZERO);
    loop {
        std::thread::sleep(PAUSE_MIN.max(PAUSE_FACTOR * took));
        if pending.is_empty() && (HAS_WRITES.swap(false, Ordering::Relaxed) || IDLE_INTERVAL < pass_began.elapsed()) {
            (pending, pass_began) = (vec![Part::new()], Instant::now());
        }
        took = run_round(&mut pending, send).unwrap_or_default();
    }
}

/// Returns how long the checksums took.
fn run_round(pending: &mut Vec<Part>, send: fn(Message) -> Option<()>) -> Option<Duration> {
    pending.last()?;
    let round = UNIX_EPOCH.elapsed().ok()?.as_micros() as u64;
    send(Message::Begin(round))?;
    let (began, mut rest, (sender, result)) = (Instant::now(), pending.clone(), mpsc::channel());
    // The receiver waits until the sender is used or dropped.
    take_snapshot(round)?.read(move |view| drop(sender.send((compute(view, round, &mut rest), rest))));
    let ((checksums, rest), took) = (result.recv().ok()?, began.elapsed());
    if send(Message::Check(round, checksums)).is_some() {
        *pending = rest;
    }
    Some(took)
}

fn compute(view: &View<'_>, round: u64, pending: &mut Vec<Part>) -> Checksums {
    let (began, mut checksums) = (Instant::now(), Vec::new());
    while began.elapsed() < ROUND_TIME
        && encode(round, Some(&checksums)).len() + PART_BYTES_MAX <= COMPARISON_BYTES_MAX
        && let Some(part) = pending.pop()
    {
        let mut following = Vec::new();
        let checksum = parts::checksum(view.session, &part, &mut following);
        if !view.is_valid() {
            pending.push(part);
            break;
        }
        // A key on a prefix can have longer values. A table that is locked, dropped or too slow waits for the next pass.
        pending.extend(
            following
                .into_iter()
                .filter(|part| serde_json::json!([part, u64::MAX]).to_string().len() < PART_BYTES_MAX),
        );
        checksums.extend(checksum.ok().map(|checksum| (part, checksum)));
    }
    checksums
}

/// Must be called while nothing commits.
pub fn open_snapshot(round: u64) {
    *locked(&SNAPSHOT) = Snapshot::open().map(|snapshot| (round, snapshot));
}

fn take_snapshot(round: u64) -> Option<Snapshot> {
    locked(&SNAPSHOT)
        .take_if(|(own, _)| *own == round)
        .map(|(_, snapshot)| snapshot)
}

/// Takes a message of the leader at its position. Another thread reports a difference.
pub fn follow(message: Message, report: impl FnOnce(String) + Send + 'static) {
    let (round, checksums) = match message {
        Message::Begin(round) => return open_snapshot(round),
        Message::Check(round, checksums) => (round, checksums),
    };
    let Some(snapshot) = take_snapshot(round) else { return };
    snapshot.read(move |view| {
        let mut valid = checksums.iter().take_while(|_| view.is_valid());
        let different = valid.find(|(part, expected)| {
            parts::checksum(view.session, part, &mut Vec::new()).is_ok_and(|own| own != *expected) && view.is_valid()
        });
        if let Some((part, _)) = different {
            report(format!("{DIFFERENCE}{}", parts::name(part)));
        }
    });
}

/// The same, for a caller that waits for the report.
pub fn follow_and_wait(message: Message) -> Option<String> {
    let (sender, difference) = mpsc::channel();
    // The receiver waits until the sender is used or dropped.
    follow(message, move |report| drop(sender.send(report)));
    difference.recv().ok()
}
