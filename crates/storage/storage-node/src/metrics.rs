//! What a storage node tells in numbers.

use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};
use wire_format::message::{Refusal, Request};

telemetry::metrics! {
    /// A storage node.
    pub STORAGE;
    /// Bytes of each batch of log that was written to the journal; their sum and their count are the log that came in.
    pub(crate) APPEND_BYTES: Histogram<9> = Histogram::bytes("storage_log_append_bytes");
    /// How long the journal takes to write what has come in and to sync it: every acknowledgement waits for that. The count
    /// is that of syncs.
    pub(crate) SYNC_SECONDS: Histogram<16> = Histogram::seconds("storage_journal_sync_seconds");
    /// Times that the journal could not be written or synced; nothing of what was refused is acknowledged.
    pub(crate) SYNCS_FAILED: Counter = Counter::new("storage_journal_syncs_failed_total");
    /// Whether the node takes no more log (1), such as for a full disk or a failed sync.
    pub(crate) JOURNAL_STOPPED: Sampled = Sampled::gauge("storage_journal_stopped", &[]);
    /// Requests that wait for the journal's thread.
    pub(crate) JOURNAL_QUEUE: Sampled = Sampled::gauge("storage_journal_queue", &[]);
    /// Bytes of journal files, what is kept for copies that are behind included.
    pub(crate) JOURNAL_BYTES: Sampled = Sampled::gauge("storage_journal_bytes", &[]);
    /// Bytes of journal that are kept at most.
    pub(crate) JOURNAL_BYTES_MAX: Sampled = Sampled::gauge("storage_journal_limit_bytes", &[]);
    /// Journal files that nobody needed any more.
    pub(crate) JOURNAL_RECYCLED: Sampled = Sampled::counter("storage_journal_files_recycled_total", &[]);
    /// Links of batches that are held in memory.
    pub(crate) LINKS: Sampled = Sampled::gauge("storage_links", &[]);
    /// Links of batches that are held in memory at most; beyond it, the oldest durable ones are forgotten.
    pub(crate) LINKS_LIMIT: Sampled = Sampled::gauge("storage_links_limit", &[]);
    /// Segments by their state. `complete`: all log that is known to be durable is here; `catching_up`: some is on its way
    /// from the peers; `copying`: it was born as a copy of others and is not whole yet; `stranded`: it takes what no journal
    /// has any more from the layers of its peers; `mending`: what it lost is being taken from its peers, until then it has no vote;
    /// `damaged`: something that was acknowledged is lost, so that it has no vote.
    pub(crate) SEGMENTS: Sampled = Sampled::gauge("storage_segments", &["state"]);
    /// Log that is known to be durable and is not complete in this copy, in bytes: what its acknowledgements lag behind.
    pub(crate) SEGMENT_LAG_BYTES: Sampled = Sampled::gauge("storage_segment_lag_bytes", &["segment"]);
    /// Log between the floor, below which nobody reads, and the durable position, in bytes: versions that have to be kept.
    pub(crate) SEGMENT_FLOOR_LAG_BYTES: Sampled = Sampled::gauge("storage_segment_floor_lag_bytes", &["segment"]);
    /// Bytes of the segment's layer files.
    pub(crate) SEGMENT_LAYER_BYTES: Sampled = Sampled::gauge("storage_segment_layer_bytes", &["segment"]);
    /// Bytes of the segment's layers that a restore has left in the backup, and that are still to be fetched.
    pub(crate) SEGMENT_UNFETCHED_BYTES: Sampled = Sampled::gauge("storage_segment_unfetched_bytes", &["segment"]);
    /// Bytes that the segment took from the layers of its peers since it last began to.
    pub(crate) SEGMENT_COPIED_BYTES: Sampled = Sampled::gauge("storage_segment_repair_copied_bytes", &["segment"]);
    /// Bytes that the segment takes from the layers of its peers all in all, about.
    pub(crate) SEGMENT_COPIED_BYTES_EXPECTED: Sampled = Sampled::gauge("storage_segment_repair_expected_bytes", &["segment"]);
    /// Layer files of all segments.
    pub(crate) LAYERS: Sampled = Sampled::gauge("storage_layers", &[]);
    /// Bytes of all layer files.
    pub(crate) LAYER_BYTES: Sampled = Sampled::gauge("storage_layer_bytes", &[]);
    /// Memory tables that became layers.
    pub(crate) TABLES_WRITTEN: Sampled = Sampled::counter("storage_tables_written_total", &[]);
    /// Merges of layers.
    pub(crate) MERGES: Sampled = Sampled::counter("storage_merges_total", &[]);
    /// Bytes of layers that were read to be merged.
    pub(crate) MERGE_BYTES_READ: Sampled = Sampled::counter("storage_merge_read_bytes_total", &[]);
    /// Bytes of layers that were written, from memory tables (`table`), by merges (`merge`), and from versions that peers gave
    /// to copies that were behind (`repair`) or damaged (`mend`).
    pub(crate) LAYER_BYTES_WRITTEN: Sampled = Sampled::counter("storage_layer_written_bytes_total", &["from"]);
    /// Bytes at rest that were read again and compared with their checksums.
    pub(crate) SCRUB_BYTES: Counter = Counter::new("storage_scrub_read_bytes_total");
    /// Passes over everything at rest that came to their end.
    pub(crate) SCRUB_PASSES: Counter = Counter::new("storage_scrub_passes_total");
    /// Passes that met with a disk that could not be read.
    pub(crate) SCRUB_FAILED: Counter = Counter::new("storage_scrub_passes_failed_total");
    /// When the last pass ended, in seconds since 1970; zero: none has yet.
    pub(crate) SCRUB_ENDED: Sampled = Sampled::gauge("storage_scrub_last_pass_timestamp", &[]);
    /// Whether a pass is under way (1).
    pub(crate) SCRUB_UNDER_WAY: Sampled = Sampled::gauge("storage_scrub_running", &[]);
    /// Files found damaged, by a pass or by a read that needed them: their segment has no vote until they are mended.
    pub(crate) SCRUB_FOUND: Sampled = Sampled::counter("storage_scrub_damaged_files_total", &[]);
    /// Of these, files whose content is whole again.
    pub(crate) SCRUB_MENDED: Sampled = Sampled::counter("storage_scrub_mended_files_total", &[]);
    /// Bytes of versions that peers gave to mend what was damaged here.
    pub(crate) MEND_BYTES: Counter = Counter::new("storage_mend_received_bytes_total");
    /// Attempts to mend a segment that came to nothing; they are repeated.
    pub(crate) MEND_FAILED: Counter = Counter::new("storage_mend_failed_total");
    /// Steps of background work that failed: the node goes on, and tries them again.
    pub(crate) UPKEEP_FAILED: Counter = Counter::new("storage_upkeep_failed_total");
    /// Pages that were read.
    pub(crate) PAGES_READ: Sampled = Sampled::counter("storage_pages_read_total", &[]);
    /// How long a read of pages takes, from the thread that takes it up to its answer. The count is that of requests.
    pub(crate) PAGE_READ_SECONDS: Histogram<16> = Histogram::seconds("storage_page_read_seconds");
    /// Reads by what they ask for.
    pub(crate) READS: CounterBy<5> = CounterBy::new("storage_reads_total", &["kind"], [
        "pages", "catalog", "flush_header", "log", "other"
    ]);
    /// Reads that were refused; another copy is asked then, or one that waits for a backup again.
    pub(crate) READS_REFUSED: CounterBy<7> = CounterBy::new("storage_reads_refused_total", &["reason"], [
        "stale_epoch", "not_complete", "below_floor", "log_collected", "damaged", "redo", "other"
    ]);
    /// Reads that wait for a thread.
    pub(crate) READ_QUEUE: Sampled = Sampled::gauge("storage_read_queue", &[]);
    /// Bytes that memory tables hold.
    pub(crate) TABLE_BYTES: Sampled = Sampled::gauge("storage_table_bytes", &[]);
    /// Bytes that caches hold: blocks and indexes of layers, and pages as they were made.
    pub(crate) CACHE_BYTES: Sampled = Sampled::gauge("storage_cache_bytes", &["cache"]);
    /// Questions that a cache had the answer to.
    pub(crate) CACHE_HITS: Sampled = Sampled::counter("storage_cache_hits_total", &["cache"]);
    /// Questions that a cache had no answer to.
    pub(crate) CACHE_MISSES: Sampled = Sampled::counter("storage_cache_misses_total", &["cache"]);
    /// Memory that the node may use, as it is set.
    pub(crate) MEMORY_LIMIT_BYTES: Sampled = Sampled::gauge("storage_memory_limit_bytes", &[]);
    /// Questions to peers: for log or versions that are missing here, or how far they are.
    pub(crate) CATCH_UP_QUESTIONS: Counter = Counter::new("storage_catch_up_questions_total");
    /// Questions to peers that were not answered.
    pub(crate) CATCH_UP_UNANSWERED: Counter = Counter::new("storage_catch_up_questions_failed_total");
    /// Bytes of log that peers gave to this node.
    pub(crate) CATCH_UP_BYTES: Counter = Counter::new("storage_catch_up_received_bytes_total");
    /// Bytes of log that this node gave to peers.
    pub(crate) CATCH_UP_SERVED_BYTES: Counter = Counter::new("storage_catch_up_served_bytes_total");
    /// Bytes of versions that peers gave to this node out of their layers, and that were written here.
    pub(crate) REPAIR_BYTES: Counter = Counter::new("storage_repair_received_bytes_total");
    /// Bytes of versions that this node gave to peers out of its layers.
    pub(crate) REPAIR_SERVED_BYTES: Counter = Counter::new("storage_repair_served_bytes_total");
    /// Times that versions of peers could not be written; they are asked for again.
    pub(crate) REPAIR_FAILED: Counter = Counter::new("storage_repair_writes_failed_total");
    /// Bytes that this node has read from backups.
    pub(crate) FETCHED_BYTES: Counter = Counter::new("storage_fetched_bytes_total");
    /// Times that a piece of a backup could not be fetched; it is tried again.
    pub(crate) FETCH_FAILED: Counter = Counter::new("storage_fetches_failed_total");
    /// Bytes of versions a second that repair gives and takes at most while log comes in, as it is set.
    pub(crate) REPAIR_LIMIT: Sampled = Sampled::gauge("storage_repair_limit_bytes", &[]);
    /// Connections of instances and peers that are open.
    pub(crate) CONNECTIONS: Gauge = Gauge::new("storage_connections");
    /// Connections that were refused, since too many are open.
    pub(crate) CONNECTIONS_REFUSED: Counter = Counter::new("storage_connections_refused_total");
    /// Bytes of this node's journal and layers on its disk.
    pub(crate) DISK_USED_BYTES: Sampled = Sampled::gauge("storage_disk_used_bytes", &[]);
    /// Bytes that are free on the node's disk.
    pub(crate) DISK_FREE_BYTES: Sampled = Sampled::gauge("storage_disk_free_bytes", &[]);
    /// Bytes of the node's disk, whatever uses them.
    pub(crate) DISK_SIZE_BYTES: Sampled = Sampled::gauge("storage_disk_size_bytes", &[]);
}

/// Counts a read.
pub(crate) fn count_read(request: &Request) {
    let at = match request {
        Request::ReadPages { .. } => 0,
        Request::ScanCatalog { .. } => 1,
        Request::ReadFlushHeader { .. } => 2,
        Request::ReadLog { .. } => 3,
        _ => 4,
    };
    READS.add(at, 1);
}

/// Counts a read that was refused.
pub(crate) fn count_refusal(refusal: &Refusal) {
    let at = match refusal {
        Refusal::StaleEpoch { .. } => 0,
        Refusal::NotComplete { .. } => 1,
        Refusal::BelowFloor { .. } => 2,
        Refusal::LogCollected { .. } => 3,
        Refusal::Damaged { .. } => 4,
        Refusal::Redo { .. } => 5,
        _ => 6,
    };
    READS_REFUSED.add(at, 1);
}
