//! What a storage node tells in numbers.

use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};
use wire_format::message::{Refusal, Request, Response};

telemetry::metrics! {
    /// A storage node.
    pub STORAGE;
    /// Size of each WAL batch written to the journal. The sum is the WAL received.
    pub(crate) APPEND_BYTES: Histogram<9> = Histogram::bytes("storage_log_append_bytes");
    /// Duration of each group commit: the journal write and sync for which every acknowledgement waits.
    pub(crate) SYNC_SECONDS: Histogram<16> = Histogram::seconds("storage_journal_sync_seconds");
    /// Failed journal writes and syncs. The affected WAL is not acknowledged.
    pub(crate) SYNCS_FAILED: Counter = Counter::new("storage_journal_syncs_failed_total");
    /// Whether the node has stopped accepting WAL (1), for example after a full disk or a failed sync.
    pub(crate) JOURNAL_STOPPED: Sampled = Sampled::gauge("storage_journal_stopped", &[]);
    /// Requests waiting for the journal thread.
    pub(crate) JOURNAL_QUEUE: Sampled = Sampled::gauge("storage_journal_queue", &[]);
    /// Size of the journal files, including WAL retained for lagging segments.
    pub(crate) JOURNAL_BYTES: Sampled = Sampled::gauge("storage_journal_bytes", &[]);
    /// Limit on the retained journal.
    pub(crate) JOURNAL_BYTES_MAX: Sampled = Sampled::gauge("storage_journal_limit_bytes", &[]);
    /// Journal files that were recycled.
    pub(crate) JOURNAL_RECYCLED: Sampled = Sampled::counter("storage_journal_files_recycled_total", &[]);
    /// Links between WAL batches that are held in memory.
    pub(crate) LINKS: Sampled = Sampled::gauge("storage_links", &[]);
    /// Limit on the links in memory. At this limit, the oldest durable links are evicted.
    pub(crate) LINKS_LIMIT: Sampled = Sampled::gauge("storage_links_limit", &[]);
    /// Segments by state. `complete`: has all WAL known to be durable. `catching_up`: is fetching missing WAL from its
    /// peers. `copying`: is being rebuilt. `stranded`: is catching up from its peers' layer files, because their
    /// journals no longer have the WAL. `mending`: is being repaired and is excluded from the quorum until then.
    /// `damaged`: has lost acknowledged data and is excluded from the quorum.
    pub(crate) SEGMENTS: Sampled = Sampled::gauge("storage_segments", &["state"]);
    /// WAL between the segment's complete LSN and the durable LSN.
    pub(crate) SEGMENT_LAG_BYTES: Sampled = Sampled::gauge("storage_segment_lag_bytes", &["segment"]);
    /// WAL between the GC horizon and the durable LSN. Page versions in this range must be retained.
    pub(crate) SEGMENT_FLOOR_LAG_BYTES: Sampled = Sampled::gauge("storage_segment_floor_lag_bytes", &["segment"]);
    /// Size of the segment's layer files.
    pub(crate) SEGMENT_LAYER_BYTES: Sampled = Sampled::gauge("storage_segment_layer_bytes", &["segment"]);
    /// Layer data of a restored segment that still has to be fetched from the backup repository.
    pub(crate) SEGMENT_UNFETCHED_BYTES: Sampled = Sampled::gauge("storage_segment_unfetched_bytes", &["segment"]);
    /// Data copied from the peers' layer files in the segment's latest rebuild or catch-up.
    pub(crate) SEGMENT_COPIED_BYTES: Sampled = Sampled::gauge("storage_segment_repair_copied_bytes", &["segment"]);
    /// Estimated total that the segment's rebuild or catch-up copies from the peers' layer files.
    pub(crate) SEGMENT_COPIED_BYTES_EXPECTED: Sampled = Sampled::gauge("storage_segment_repair_expected_bytes", &["segment"]);
    /// Layer files of all segments.
    pub(crate) LAYERS: Sampled = Sampled::gauge("storage_layers", &[]);
    /// Size of all layer files.
    pub(crate) LAYER_BYTES: Sampled = Sampled::gauge("storage_layer_bytes", &[]);
    /// Dead data in the layer files that wait for a compaction to free it.
    pub(crate) RECLAIMABLE_BYTES: Sampled = Sampled::gauge("storage_reclaimable_bytes", &[]);
    /// Memtables flushed to layer files.
    pub(crate) TABLES_WRITTEN: Sampled = Sampled::counter("storage_tables_written_total", &[]);
    /// Compactions of layer files.
    pub(crate) MERGES: Sampled = Sampled::counter("storage_merges_total", &[]);
    /// Layer data read by compactions.
    pub(crate) MERGE_BYTES_READ: Sampled = Sampled::counter("storage_merge_read_bytes_total", &[]);
    /// Layer data written by memtable flushes (`table`), compactions (`merge`), rebuilds and catch-up from peers
    /// (`repair`), and repairs of corruption (`mend`).
    pub(crate) LAYER_BYTES_WRITTEN: Sampled = Sampled::counter("storage_layer_written_bytes_total", &["from"]);
    /// Layer data written by re-encryption, after encryption was switched on or a key was rotated.
    pub(crate) REENCRYPTED_BYTES: Sampled = Sampled::counter("storage_reencrypted_bytes_total", &[]);
    /// Data of encrypted volumes that is still unencrypted or has a retired key.
    pub(crate) REENCRYPTION_PENDING_BYTES: Sampled = Sampled::gauge("storage_reencryption_pending_bytes", &[]);
    /// WAL copied to the end of the journal, for re-encryption or because its key is missing.
    pub(crate) JOURNAL_RELOCATED_BYTES: Sampled = Sampled::counter("storage_journal_relocated_bytes_total", &[]);
    /// Segments that refuse requests because their volume's keys have not reached the node.
    pub(crate) LOCKED_SEGMENTS: Sampled = Sampled::gauge("storage_locked_segments", &[]);
    /// Stored data that scrubs have verified against its checksums.
    pub(crate) SCRUB_BYTES: Counter = Counter::new("storage_scrub_read_bytes_total");
    /// Completed scrubs.
    pub(crate) SCRUB_PASSES: Counter = Counter::new("storage_scrub_passes_total");
    /// Scrubs that failed because the disk could not be read.
    pub(crate) SCRUB_FAILED: Counter = Counter::new("storage_scrub_passes_failed_total");
    /// Unix time at which the last scrub ended, or zero if none has ended.
    pub(crate) SCRUB_ENDED: Sampled = Sampled::gauge("storage_scrub_last_pass_timestamp", &[]);
    /// Whether a scrub is in progress (1) or not (0).
    pub(crate) SCRUB_UNDER_WAY: Sampled = Sampled::gauge("storage_scrub_running", &[]);
    /// Corrupt files found by scrubs or reads. Their segments are excluded from the quorum until they are repaired.
    pub(crate) SCRUB_FOUND: Sampled = Sampled::counter("storage_scrub_damaged_files_total", &[]);
    /// Corrupt files that were repaired.
    pub(crate) SCRUB_MENDED: Sampled = Sampled::counter("storage_scrub_mended_files_total", &[]);
    /// Page versions received from peers to repair corruption.
    pub(crate) MEND_BYTES: Counter = Counter::new("storage_mend_received_bytes_total");
    /// Attempts to repair a segment that failed and are retried.
    pub(crate) MEND_FAILED: Counter = Counter::new("storage_mend_failed_total");
    /// Background tasks, such as memtable flushes and compactions, that failed and are retried.
    pub(crate) UPKEEP_FAILED: Counter = Counter::new("storage_upkeep_failed_total");
    /// Pages read, including those that scans evaluated in the node.
    pub(crate) PAGES_READ: Sampled = Sampled::counter("storage_pages_read_total", &[]);
    /// Layer blocks that were searched for those pages, whether they were cached or not.
    pub(crate) BLOCKS_SEARCHED: Sampled = Sampled::counter("storage_blocks_searched_total", &[]);
    /// Time to serve a page read request, excluding its time in the queue.
    pub(crate) PAGE_READ_SECONDS: Histogram<16> = Histogram::seconds("storage_page_read_seconds");
    /// Read requests, by kind.
    pub(crate) READS: CounterBy<5> = CounterBy::new("storage_reads_total", &["kind"], [
        "pages", "catalog", "flush_header", "log", "other"
    ]);
    /// Refused read requests. The caller tries another segment, or retries if the data is being fetched from a backup.
    pub(crate) READS_REFUSED: CounterBy<7> = CounterBy::new("storage_reads_refused_total", &["reason"], [
        "stale_epoch", "not_complete", "below_floor", "log_collected", "damaged", "redo", "other"
    ]);
    /// Read requests waiting for a thread.
    pub(crate) READ_QUEUE: Sampled = Sampled::gauge("storage_read_queue", &[]);
    /// Scan requests of parallel queries, by result. `busy`: the queue or the memory for scans was full. `context_forgotten`: the
    /// instance has to send the query again. `unsupported`: the node cannot run the query. `refused`: the pages cannot be read here.
    pub(crate) SCANS: CounterBy<5> = CounterBy::new("storage_scans_total", &["result"], [
        "answered", "busy", "context_forgotten", "unsupported", "refused"
    ]);
    /// Pages that scans evaluated in the node.
    pub(crate) SCAN_PAGES: Counter = Counter::new("storage_scan_pages_total");
    /// Rows and partial aggregates that scans returned.
    pub(crate) SCAN_SENT_BYTES: Counter = Counter::new("storage_scan_sent_bytes_total");
    /// Time to serve a scan request, excluding its time in the queue.
    pub(crate) SCAN_SECONDS: Histogram<16> = Histogram::seconds("storage_scan_seconds");
    /// Scan requests waiting for a thread.
    pub(crate) SCAN_QUEUE: Sampled = Sampled::gauge("storage_scan_queue", &[]);
    /// Size of the memtables.
    pub(crate) TABLE_BYTES: Sampled = Sampled::gauge("storage_table_bytes", &[]);
    /// Size of the caches for layer blocks, layer indexes and materialized pages.
    pub(crate) CACHE_BYTES: Sampled = Sampled::gauge("storage_cache_bytes", &["cache"]);
    /// Cache hits.
    pub(crate) CACHE_HITS: Sampled = Sampled::counter("storage_cache_hits_total", &["cache"]);
    /// Cache misses.
    pub(crate) CACHE_MISSES: Sampled = Sampled::counter("storage_cache_misses_total", &["cache"]);
    /// The configured memory limit of the node.
    pub(crate) MEMORY_LIMIT_BYTES: Sampled = Sampled::gauge("storage_memory_limit_bytes", &[]);
    /// Requests to peers for missing WAL, missing page versions or their progress.
    pub(crate) CATCH_UP_QUESTIONS: Counter = Counter::new("storage_catch_up_questions_total");
    /// Requests to peers that got no response.
    pub(crate) CATCH_UP_UNANSWERED: Counter = Counter::new("storage_catch_up_questions_failed_total");
    /// WAL received from peers.
    pub(crate) CATCH_UP_BYTES: Counter = Counter::new("storage_catch_up_received_bytes_total");
    /// WAL sent to peers.
    pub(crate) CATCH_UP_SERVED_BYTES: Counter = Counter::new("storage_catch_up_served_bytes_total");
    /// Open streams to the secondary regions of global databases, including those on standby.
    pub(crate) STREAMS: Gauge = Gauge::new("storage_streams");
    /// WAL batches sent to secondary regions, before compression.
    pub(crate) STREAM_BATCH_BYTES: Counter = Counter::new("storage_stream_batch_bytes_total");
    /// WAL batches and heartbeats sent to secondary regions, after compression.
    pub(crate) STREAM_SENT_BYTES: Counter = Counter::new("storage_stream_sent_bytes_total");
    /// Page versions received from peers' layer files and written, for rebuilds and catch-up.
    pub(crate) REPAIR_BYTES: Counter = Counter::new("storage_repair_received_bytes_total");
    /// Page versions sent to peers from this node's layer files.
    pub(crate) REPAIR_SERVED_BYTES: Counter = Counter::new("storage_repair_served_bytes_total");
    /// Failed writes of page versions received from peers. They are requested again.
    pub(crate) REPAIR_FAILED: Counter = Counter::new("storage_repair_writes_failed_total");
    /// Data read from backup repositories.
    pub(crate) FETCHED_BYTES: Counter = Counter::new("storage_fetched_bytes_total");
    /// Reads from a backup repository that failed and are retried.
    pub(crate) FETCH_FAILED: Counter = Counter::new("storage_fetches_failed_total");
    /// The configured rate limit for rebuild traffic while the node receives WAL, in bytes per second.
    pub(crate) REPAIR_LIMIT: Sampled = Sampled::gauge("storage_repair_limit_bytes", &[]);
    /// Open connections from instances and peers.
    pub(crate) CONNECTIONS: Gauge = Gauge::new("storage_connections");
    /// Connections refused at the connection limit.
    pub(crate) CONNECTIONS_REFUSED: Counter = Counter::new("storage_connections_refused_total");
    /// Disk space used by this node's journal and layer files.
    pub(crate) DISK_USED_BYTES: Sampled = Sampled::gauge("storage_disk_used_bytes", &[]);
    /// Free space on the node's file system.
    pub(crate) DISK_FREE_BYTES: Sampled = Sampled::gauge("storage_disk_free_bytes", &[]);
    /// Total size of the node's file system.
    pub(crate) DISK_SIZE_BYTES: Sampled = Sampled::gauge("storage_disk_size_bytes", &[]);
}

/// Counts a read.
pub(crate) fn count_read(request: &Request) {
    let at = match request {
        Request::ReadPages { .. } | Request::ReadPageList { .. } => 0,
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

/// Counts a scan request by its response.
pub(crate) fn count_scan(response: &Response) {
    let at = match response {
        Response::Scanned { .. } => 0,
        Response::Refused(Refusal::ScanBusy) => 1,
        Response::Refused(Refusal::ContextForgotten) => 2,
        Response::Refused(Refusal::ScanUnsupported { .. }) => 3,
        _ => 4,
    };
    SCANS.add(at, 1);
}
