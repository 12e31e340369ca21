//! The background thread: memtables become layers, layers are compacted, the journal is recycled.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use io::DiskSpace;
use page_store::{Amid, Progress, Throttle};
use tokio::sync::watch;

use crate::bursts::Bursts;
use crate::disk_space::{compaction_bytes_max, reclamation_bytes_max};
use crate::load::LOAD;
use crate::metrics::UPKEEP_FAILED;
use crate::node::Node;
use crate::reencryption::Reencryption;

/// The pause between two searches for work while the journal grows.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// A burst can fill a journal file within [`IDLE_PAUSE`].
const BURST_PAUSE: Duration = Duration::from_millis(25);
/// While nothing is journaled, work comes only of reads and of horizons, and can wait so long. A look goes through all segments.
const QUIET_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two searches for layers with dead versions.
const DEAD_VERSIONS_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after work that failed: a full disk does not get emptier by trying.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// Keys compacted between two short rests, so that a compaction never takes a core for itself.
const KEYS_PER_REST: u32 = 512;
const REST: Duration = Duration::from_millis(1);
/// How much this thread yields to the others (nice level): an acknowledgement that waits for a core waits behind no compaction
/// of its node. It keeps a tenth of a busy core.
const NICE: i32 = 10;
/// How long a compaction gives way before it looks again.
const WAY: Duration = Duration::from_millis(25);
/// How often a resting thread looks whether log still comes in.
pub(crate) const BUSY_LOOK: Duration = Duration::from_millis(50);

/// Makes the calling thread yield to others.
pub(crate) fn yield_to_others() {
    // On Linux this is the calling thread's alone.
    if let Err(error) = rustix::process::setpriority_process(None, NICE) {
        tracing::warn!(%error, "store.maintain: as urgent as everything else");
    }
}

/// Sleeps for a moment if other threads wait for a processor, and says whether it did. Linux weighs a nice level only against threads
/// of the same session or cgroup, and a database's are in others.
fn give_way() -> bool {
    let is_wanted = supervision::is_every_processor_taken();
    if is_wanted {
        std::thread::sleep(WAY);
    }
    is_wanted
}

/// Runs until the node stops.
pub(crate) fn run(node: &Node, directory: &Path, stop: &watch::Receiver<bool>) {
    yield_to_others();
    node.upkeep.get_or_init(std::thread::current);
    let bursts = RefCell::new(Bursts::new(node.now(), node.store.journal_offset()));
    let observe = || {
        let mut bursts = bursts.borrow_mut();
        if bursts.measure(node.now(), node.store.journal_offset()) {
            // A load and a fork wait for this thread's writes.
            io::yield_disk(node.is_busy() && !bursts.is_running() && !node.is_forking() && !node.store.is_behind());
        }
    };
    let keys = Cell::new(0u32);
    let pace = || {
        keys.set(keys.get().wrapping_add(1));
        // A node that is asked to end waits for a memtable that is being written out.
        if keys.get().is_multiple_of(KEYS_PER_REST) && !*stop.borrow() {
            std::thread::sleep(REST);
            observe();
        }
    };
    let give_way = || !*stop.borrow() && give_way();
    let pages_read = Cell::new(0);
    let has_clients = || {
        let count = node.pages_read.load(Ordering::Relaxed);
        pages_read.replace(count) != count || node.is_busy()
    };
    let throttle = Throttle {
        free_bytes: &|| DiskSpace::of(directory).map(|disk| disk.free_bytes),
        pace: &pace,
        // All nodes of a host re-encrypt at once, and would otherwise yield to each other.
        give_way: &|| has_clients() && give_way(),
    };
    let mut reencryption = Reencryption::default();
    let (mut weighed_at, mut searched_at) = (None::<Instant>, Instant::now());
    while !*stop.borrow() {
        if weighed_at.is_none_or(|at| QUIET_PAUSE <= at.elapsed()) {
            let status = node.store.status();
            LOAD.hold(status.journal_bytes + status.layer_file_bytes);
            node.memtable_bytes.store(status.memtable_bytes, Ordering::Relaxed);
            weighed_at = Some(Instant::now());
        }
        if DEAD_VERSIONS_INTERVAL <= searched_at.elapsed() {
            find_dead_versions(node, directory);
            if let Err(error) = io::reserve::fill() {
                tracing::warn!(%error, "reserve.fill");
            }
            searched_at = Instant::now();
        }
        let journal_offset = node.store.journal_offset();
        observe();
        let is_burst = bursts.borrow().is_running_or_paused();
        let amid = (node.is_forking().then_some(Amid::Fork)).or(is_burst.then_some(Amid::Burst));
        // The search for dead versions reports a disk that cannot be measured.
        node.store
            .limit_compactions(DiskSpace::of(directory).map_or(u64::MAX, compaction_bytes_max));
        let step = node.store.maintain_amid(amid, &pace, &give_way);
        // The two alternate, so that a busy node completes its re-encryption too.
        let has_reencrypted = reencryption.step(&node.store, throttle);
        node.note_damage();
        match step {
            Ok(Progress::Idle) if has_reencrypted => {}
            Ok(Progress::Idle) if bursts.borrow().is_running() => std::thread::sleep(BURST_PAUSE),
            Ok(Progress::Idle) => wait_for_work(node, journal_offset),
            Ok(progress) => tracing::debug!(?progress, "store.maintain"),
            Err(error) => {
                UPKEEP_FAILED.increment();
                tracing::error!(%error, "store.maintain");
                std::thread::sleep(FAILURE_PAUSE);
            }
        }
    }
}

fn find_dead_versions(node: &Node, directory: &Path) {
    let search = || -> Result<(), Box<dyn std::error::Error>> {
        Ok(node
            .store
            .find_dead_versions(reclamation_bytes_max(DiskSpace::of(directory)?))?)
    };
    if let Err(error) = search() {
        UPKEEP_FAILED.increment();
        tracing::error!(%error, "store.maintain: dead versions were not counted");
    }
}

/// Nothing was to be done when the journal ended at `offset`.
fn wait_for_work(node: &Node, offset: u64) {
    let has_grown = || offset != node.store.journal_offset();
    if !has_grown() {
        std::thread::park_timeout(QUIET_PAUSE);
    }
    if has_grown() {
        std::thread::sleep(IDLE_PAUSE);
    }
    node.note_damage();
}
