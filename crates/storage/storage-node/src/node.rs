//! The segments and the store, shared by all threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use node_core::{Engines, Segments};
use page_store::{Opened, PageStore};
use segment::Segment;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use units::{SegmentId, VolumeId};
use wire_format::message::{NodeStatus, Refusal, Request, Response, ScrubStatus, SegmentStatus};

use crate::StorageConfig;
use crate::archives::{Archives, Fetching};
use crate::error::StorageError;
use crate::passes::Passes;
use crate::sharing::Sharing;
use crate::subscribers::Subscribers;

/// Links of batches held in memory, at most, by all segments together; beyond it the oldest durable ones are forgotten.
pub(crate) const LINKS_MAX: usize = 150_000;

/// Log that came so long ago still counts as a busy foreground.
const BUSY_FOR: Duration = Duration::from_millis(200);
/// For so long after a fork was given layers, it is begun and its server starts.
const FORKING_FOR: Duration = Duration::from_secs(3);

pub(crate) struct Node {
    pub(crate) store: PageStore,
    segments: Mutex<Segments>,
    pub(crate) pages_read: AtomicU64,
    /// Bytes that memtables held when the background thread last looked: a look goes through all segments.
    pub(crate) memtable_bytes: AtomicU64,
    /// Why it takes no more log.
    stopped: Mutex<Option<String>>,
    pub(crate) journal_retained_bytes_max: u64,
    pub(crate) repair_bytes_per_second_busy: u64,
    /// Bytes of log that may wait for the journal thread. While it is behind, connections are not read, and the writer sees that
    /// too much is on its way to this node.
    waiting_log: Arc<Semaphore>,
    waiting_log_bytes: u32,
    /// When log last came in, in milliseconds since the start; zero: never.
    log_came_ms: AtomicU64,
    /// The same for the layers of a fork.
    fork_came_ms: AtomicU64,
    started: Instant,
    /// Passes over everything at rest.
    pub(crate) scrub: Passes,
    pub(crate) fetching: Fetching,
    /// Wakes the repair thread while a segment is damaged.
    pub(crate) damage: Notify,
    /// The upkeep thread, which parks while nothing is journaled and no damage is found.
    pub(crate) upkeep: Arc<OnceLock<Thread>>,
    pub(crate) sharing: Option<Arc<dyn Sharing>>,
    pub(crate) subscribers: Subscribers,
}

impl Node {
    pub(crate) fn new(
        config: &StorageConfig,
        mut opened: Opened,
        engines: Engines,
        archives: Box<dyn Archives>,
    ) -> Result<Node, StorageError> {
        for recovered in opened.segments.iter().filter(|recovered| !recovered.vouches) {
            let id = recovered.segment;
            tracing::error!(segment = %id, "segment.damaged: it keeps serving as a source, but has no vote");
        }
        let segments = Segments::recover(opened.segments, engines);
        let segments = segments.map_err(|(segment, error)| StorageError::State { segment, error })?;
        let waiting_log_bytes = config.waiting_log_bytes();
        let upkeep = Arc::<OnceLock<Thread>>::default();
        let woken = upkeep.clone();
        opened.store.on_damage(move || woken.get().map_or((), Thread::unpark));
        let node = Node {
            store: opened.store,
            segments: Mutex::new(segments),
            pages_read: AtomicU64::new(0),
            memtable_bytes: AtomicU64::new(0),
            stopped: Mutex::default(),
            journal_retained_bytes_max: config.journal_retained_bytes_max,
            repair_bytes_per_second_busy: config.repair_bytes_per_second_busy,
            waiting_log: Arc::new(Semaphore::new(waiting_log_bytes as usize)),
            waiting_log_bytes,
            log_came_ms: AtomicU64::new(0),
            fork_came_ms: AtomicU64::new(0),
            started: Instant::now(),
            scrub: Passes::default(),
            fetching: Fetching::new(archives),
            damage: Notify::new(),
            upkeep,
            sharing: config.sharing.clone(),
            subscribers: Subscribers::default(),
        };
        Ok(node)
    }

    /// Held for as long as segments decide, never over a write or a sync.
    pub(crate) fn segments(&self) -> MutexGuard<'_, Segments> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Segments of which the store has found something lost since the start have no vote any more.
    pub(crate) fn note_damage(&self) {
        for id in self.store.damaged() {
            if let Some(segment) = self.segments().get_mut(&id).filter(|segment| segment.vouches()) {
                tracing::error!(segment = %id, "segment.damaged: it keeps serving as a source, but has no vote");
                segment.damaged();
            }
            self.damage.notify_one();
        }
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.segments().len()
    }

    /// Time since the start, on a clock that only goes forward.
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// The instant at which [`Node::now`] reaches `time`.
    pub(crate) fn instant_at(&self, time: Duration) -> tokio::time::Instant {
        (self.started + time).into()
    }

    /// Waits until there is room for what a request for the journal thread brings. A flush longer than all of it waits until it is
    /// alone. The semaphore is never closed.
    pub(crate) async fn room_for(&self, request: &Request) -> Option<OwnedSemaphorePermit> {
        let bytes = match request {
            Request::Append { batch, .. } => u32::try_from(batch.size()).unwrap_or(u32::MAX),
            _ => 0,
        };
        let room = self.waiting_log.clone();
        room.acquire_many_owned(bytes.min(self.waiting_log_bytes)).await.ok()
    }

    /// Whether log has arrived that is not acknowledged yet.
    pub(crate) fn has_waiting_log(&self) -> bool {
        self.waiting_log.available_permits() < self.waiting_log_bytes as usize
    }

    /// Log came in just now.
    pub(crate) fn note_log(&self) {
        self.note(&self.log_came_ms);
    }

    /// Whether log came in lately.
    pub(crate) fn is_busy(&self) -> bool {
        self.was_within(&self.log_came_ms, BUSY_FOR)
    }

    /// A fork is given layers just now: those of its source, or of an archive.
    pub(crate) fn note_fork(&self) {
        self.note(&self.fork_came_ms);
        self.fetching.wake();
    }

    /// Whether somebody is likely to wait for a clone, backtrack or restore.
    pub(crate) fn is_forking(&self) -> bool {
        self.was_within(&self.fork_came_ms, FORKING_FOR)
    }

    fn note(&self, came_ms: &AtomicU64) {
        came_ms.store((self.now().as_millis() as u64).max(1), Ordering::Relaxed);
    }

    fn was_within(&self, came_ms: &AtomicU64, time: Duration) -> bool {
        let came = came_ms.load(Ordering::Relaxed);
        came != 0 && self.now() < Duration::from_millis(came) + time
    }

    /// How far a segment is, for a peer.
    pub(crate) fn standing(&self, segment: SegmentId) -> Response {
        match self.segments().get(&segment) {
            Some(one) => Response::Standing(one.standing()),
            None => Response::Refused(Refusal::UnknownSegment { segment }),
        }
    }

    pub(crate) fn answer_from_memory(&self, request: &Request) -> Response {
        let mut segments = self.segments();
        let time_us = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64);
        segments
            .answer_from_memory(self.now(), time_us, request)
            .unwrap_or_else(Response::Refused)
    }

    pub(crate) fn stopped(&self) -> Option<String> {
        self.stopped.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_stopped(&self, reason: Option<String>) {
        *self.stopped.lock().unwrap_or_else(PoisonError::into_inner) = reason;
    }

    pub(crate) fn scrub_status(&self) -> ScrubStatus {
        let activity = self.store.activity();
        ScrubStatus {
            damaged: activity.damaged_files,
            mended: activity.repaired_files,
            ..self.scrub.status()
        }
    }

    pub(crate) fn status(&self) -> NodeStatus {
        self.status_of(None)
    }

    /// With the segments of one volume, or with all.
    pub(crate) fn status_of(&self, volume: Option<VolumeId>) -> NodeStatus {
        let journal_bytes = self.store.journal_bytes();
        let segments = self.segments();
        let one = |segment: &Segment| {
            let horizon = segment.horizon();
            SegmentStatus {
                segment: segment.id(),
                volume: segment.volume(),
                group: segment.group(),
                kind: segment.kind(),
                promised: segment.promised(),
                complete: match segment.is_copying() {
                    true => segment.acknowledged(),
                    false => segment.complete(),
                },
                durable: horizon.durable,
                floor: horizon.floor,
                layer_bytes: self.store.layer_bytes(segment.id()),
                vouches: segment.vouches(),
                stranded: segment.is_stranded(),
                copying: segment.is_copying(),
                copied_through: segment.complete(),
                copied_bytes: segment.copied_bytes().0,
                copied_bytes_expected: segment.copied_bytes().1,
                mending: segment.is_to_be_repaired() && self.store.is_repairable(segment.id()),
                unfetched_bytes: self.store.unfetched_bytes(segment.id()),
            }
        };
        // A node without a volume's keys does not count towards that volume's quorum.
        let missing_key = volume.and_then(|volume| {
            segments
                .of_volume(volume)
                .find_map(|one| self.store.missing_key(one.id()))
        });
        NodeStatus {
            segments: match volume {
                Some(volume) => segments.of_volume(volume).map(one).collect(),
                None => segments.values().map(one).collect(),
            },
            journal_bytes,
            memory_table_bytes: self.memtable_bytes.load(Ordering::Relaxed),
            pages_read: self.pages_read.load(Ordering::Relaxed),
            stopped: self.stopped().or(missing_key.map(|missing| missing.to_string())),
            scrub: self.scrub_status(),
            fetch_error: self.fetching.error(),
        }
    }
}
