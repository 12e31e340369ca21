//! The scrubbing thread: everything at rest is read again, slowly, over and over, and at once when an operator asks.

use std::time::{Duration, Instant};

use page_store::{ReadError, Scrubbed};
use tokio::sync::watch;

use crate::config::Schedule;
use crate::last_pass::{LastPass, first_rest, seconds_since_1970};
use crate::metrics::{SCRUB_BYTES, SCRUB_FAILED, SCRUB_PASSES};
use crate::node::Node;

/// The longest rest between two looks at whether the node stops, or an operator asks for a pass.
const REST_MAX: Duration = Duration::from_millis(200);
/// The time between two checks of the schedule while no pass runs. An operator's request wakes the thread earlier.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// How much this thread yields to the others (nice level).
const NICE: i32 = 15;

/// Runs until the node stops.
pub(crate) fn run(node: &Node, schedule: Schedule, last: &LastPass, stop: &watch::Receiver<bool>) {
    // On Linux this is the calling thread's alone.
    if let Err(error) = rustix::process::setpriority_process(None, NICE) {
        tracing::warn!(%error, "store.scrub: as urgent as everything else");
    }
    let before = Some(node.scrub.now().ended_at).filter(|ended_at| 0 < *ended_at);
    let mut begin = Instant::now() + first_rest(before, seconds_since_1970(), schedule.interval);
    let mut begun = 0;
    while !*stop.borrow() {
        if begin <= Instant::now() && !node.scrub.is_asked_after(begun) {
            node.scrub.ask();
        }
        if node.scrub.is_asked_after(begun) {
            begin = Instant::now() + schedule.interval;
            begun = pass(node, schedule.bytes_per_second, last, stop);
        } else {
            node.scrub.wait_for_request_after(begun, IDLE_PAUSE);
        }
    }
}

/// One pass. Answers with its number.
fn pass(node: &Node, bytes_per_second: u64, last: &LastPass, stop: &watch::Receiver<bool>) -> u64 {
    let started = Instant::now();
    let number = node.scrub.begin(node.store.bytes_at_rest());
    let is_wanted = || !*stop.borrow() && !node.scrub.is_asked_after(number);
    let scrubbed = node.store.scrub(&|bytes| {
        SCRUB_BYTES.add(bytes);
        let read = {
            let mut now = node.scrub.now();
            now.bytes += bytes;
            now.bytes
        };
        let due = started + Duration::from_secs_f64(read as f64 / bytes_per_second as f64);
        loop {
            let left = due.saturating_duration_since(Instant::now());
            if left.is_zero() || !is_wanted() {
                return is_wanted();
            }
            std::thread::sleep(left.min(REST_MAX));
        }
    });
    node.note_damage();
    if is_wanted() {
        end(node, number, started.elapsed().as_secs(), &scrubbed);
        last.write(node.scrub.now().ended_at);
    }
    number
}

fn end(node: &Node, number: u64, seconds: u64, scrubbed: &Result<Scrubbed, ReadError>) {
    match scrubbed {
        Ok(scrubbed) if scrubbed.damaged == 0 => {
            let bytes = scrubbed.bytes;
            tracing::info!(bytes, seconds, "store.scrub: everything at rest is as it was written");
        }
        Ok(scrubbed) => tracing::error!(?scrubbed, seconds, "store.scrub: damage was found"),
        Err(error) => tracing::error!(%error, "store.scrub: the disk cannot be read"),
    }
    match scrubbed {
        Ok(_) => SCRUB_PASSES.increment(),
        Err(_) => SCRUB_FAILED.increment(),
    }
    let failed = scrubbed.as_ref().err().map(ToString::to_string);
    node.scrub.end(number, failed);
}
