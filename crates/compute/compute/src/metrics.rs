//! What the instance process tells in numbers.
//!
//! What is about the volume as its writer sees it is named `volume_…`, what is about the process `instance_…`.

use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};

telemetry::metrics! {
    /// The instance.
    pub INSTANCE;
    /// Whether PostgreSQL runs and its log is shipped (1).
    pub(crate) AVAILABLE: Sampled = Sampled::gauge("instance_available", &[]);
    /// Of a reader: the age of the oldest durable log that it has not replayed, and at least the time for which it has heard no
    /// writer.
    pub(crate) LAG_SECONDS: Sampled = Sampled::seconds("instance_reader_lag_seconds", &[]);
    /// Of a reader: whether it receives the writer's log (1) or not (0).
    pub(crate) HEARS_WRITER: Sampled = Sampled::gauge("instance_reader_hears_writer", &[]);
    /// The epoch of the reign.
    pub(crate) EPOCH: Sampled = Sampled::gauge("instance_epoch", &[]);
    /// Reigns that began: each takes an epoch, opens the volume and starts a PostgreSQL.
    pub(crate) REIGNS: Counter = Counter::new("instance_reigns_total");
    /// Reigns that ended because something broke; the next one begins by itself.
    pub(crate) REIGNS_BROKEN: Counter = Counter::new("instance_reigns_broken_total");
    /// Times that PostgreSQL was started; all but the first are restarts.
    pub POSTGRESQL_STARTS: Counter = Counter::new("instance_postgresql_starts_total");
    /// How long a reign takes to open the volume, from the question for its epoch on.
    pub(crate) OPEN_SECONDS: Histogram<16> = Histogram::seconds("volume_open_seconds");
    /// Which quorums of the volume hold (1) or are lost (0): `write` for commits, `read` for an opening.
    pub(crate) QUORUM: Sampled = Sampled::gauge("volume_quorum", &["kind"]);
    /// Whether a copy takes log just now (1).
    pub(crate) COPY_LIVE: Sampled = Sampled::gauge("volume_copy_live", &["node", "segment"]);
    /// Log that is durable and is not acknowledged by this copy yet, in bytes.
    pub(crate) COPY_LAG_BYTES: Sampled = Sampled::gauge("volume_copy_lag_bytes", &["node", "segment"]);
    /// Requests that a copy refused, or that its connection did not take; the copy is left alone for a while then.
    pub(crate) COPY_REFUSALS: Counter = Counter::new("volume_copy_refusals_total");
    /// Log that was received from PostgreSQL and is not durable yet, in bytes: commits that wait are in it.
    pub(crate) DURABLE_LAG_BYTES: Sampled = Sampled::gauge("volume_durable_lag_bytes", &[]);
    /// Log that may be on its way at most, in bytes; beyond it PostgreSQL has to wait.
    pub(crate) WINDOW_BYTES: Sampled = Sampled::gauge("volume_window_limit_bytes", &[]);
    /// Bytes of the volume's relations.
    pub(crate) SIZE_BYTES: Sampled = Sampled::gauge("volume_size_bytes", &[]);
    /// For how long old versions of pages, and the log, are kept.
    pub(crate) RETENTION_SECONDS: Sampled = Sampled::seconds("volume_retention_seconds", &[]);
    /// 1 while less is kept than that, since a storage node's disk is nearly full.
    pub(crate) RETENTION_GIVES_WAY: Sampled = Sampled::gauge("volume_retention_gives_way", &[]);
    /// Log between the floor, below which nothing is kept, and the durable LSN, in bytes.
    pub(crate) FLOOR_LAG_BYTES: Sampled = Sampled::gauge("volume_floor_lag_bytes", &[]);
    /// Log of each flush, in bytes; the count is that of flushes.
    pub(crate) FLUSH_BYTES: Histogram<9> = Histogram::bytes("volume_flush_bytes");
    /// Flushes that are not durable yet.
    pub(crate) FLUSHES_IN_FLIGHT: Gauge = Gauge::new("volume_flushes_in_flight");
    /// How long a flush takes from its making to a write quorum: what a commit waits for beside PostgreSQL itself.
    pub(crate) COMMIT_SECONDS: Histogram<16> = Histogram::seconds("volume_commit_seconds");
    /// Bytes of log that were received from PostgreSQL.
    pub LOG_RECEIVED_BYTES: Counter = Counter::new("instance_log_received_bytes_total");
    /// Bytes that were sent to storage nodes for the log since the reign began, with framing, to all copies together.
    pub(crate) LOG_SENT_BYTES: Sampled = Sampled::counter("instance_log_sent_bytes_total", &[]);
    /// Pages that were read from storage nodes, those that were read ahead included.
    pub(crate) PAGES_READ: Counter = Counter::new("instance_pages_read_total");
    /// How long a read of pages from storage nodes takes, all copies tried; those that failed are not in it.
    pub(crate) PAGE_READ_SECONDS: Histogram<16> = Histogram::seconds("instance_page_read_seconds");
    /// Reads of pages for which one more copy was asked while another one had not answered yet.
    pub(crate) READS_HEDGED: Counter = Counter::new("instance_page_reads_hedged_total");
    /// Reads of pages that failed: no copy answered in time (`unreachable`), a page cannot be made (`wrong`), or another
    /// writer has the volume (`fenced`).
    pub(crate) READS_FAILED: CounterBy<3> = CounterBy::new("instance_page_reads_failed_total", &["reason"], [
        "unreachable", "wrong", "fenced"
    ]);
    /// Reads of pages that are under way.
    pub(crate) READS_UNDER_WAY: Gauge = Gauge::new("instance_page_reads_under_way");
    /// Pages that were asked for ahead of a sequential scan.
    pub(crate) READ_AHEAD_PAGES: Counter = Counter::new("instance_readahead_pages_total");
    /// Pages that backends asked for and that had been read ahead.
    pub(crate) READ_AHEAD_HITS: Counter = Counter::new("instance_readahead_hits_total");
    /// Connections of PostgreSQL's backends to the page broker.
    pub(crate) BACKENDS: Gauge = Gauge::new("instance_backends");
    /// Connections of backends that were refused, since there are too many.
    pub(crate) BACKENDS_REFUSED: Counter = Counter::new("instance_backends_refused_total");
    /// Questions of backends, by what they ask for.
    pub(crate) QUESTIONS: CounterBy<3> = CounterBy::new("instance_questions_total", &["kind"], [
        "fork_size", "fork_list", "page"
    ]);
    /// Copies that began to move away from a disk by themselves, since it is nearly full (`full`) or slower than the others for
    /// minutes (`slow`).
    pub(crate) HEAT_MOVES: CounterBy<2> = CounterBy::new("volume_heat_moves_total", &["reason"], ["full", "slow"]);
    /// Memory that the page cache on the writer's host may take for pages, in bytes; 0: there is none.
    pub(crate) CACHE_BYTES: Sampled = Sampled::gauge("instance_cache_limit_bytes", &[]);
    /// Pages that are in the page cache, in bytes.
    pub(crate) CACHE_USED_BYTES: Sampled = Sampled::gauge("instance_cache_bytes", &[]);
    /// Pages that were not in shared buffers and that the page cache had, since PostgreSQL started.
    pub(crate) CACHE_HITS: Sampled = Sampled::counter("instance_cache_hits_total", &[]);
    /// Pages that neither had: they came from the cache's disk, if it has any, or from the volume.
    pub(crate) CACHE_MISSES: Sampled = Sampled::counter("instance_cache_misses_total", &[]);
    /// Disk that the page cache may take for pages that have no place in memory, in bytes; 0: none.
    pub(crate) CACHE_DISK_BYTES: Sampled = Sampled::gauge("instance_cache_disk_limit_bytes", &[]);
    /// Pages that the page cache has on disk, in bytes.
    pub(crate) CACHE_DISK_USED_BYTES: Sampled = Sampled::gauge("instance_cache_disk_bytes", &[]);
    /// Pages that memory did not have and the cache's disk had, since PostgreSQL started.
    pub(crate) CACHE_DISK_HITS: Sampled = Sampled::counter("instance_cache_disk_hits_total", &[]);
    /// Bytes that the spill file takes on the disk: pages that the overlay in PostgreSQL's shared memory has no room for.
    /// The rest of the overlay `SELECT borealis_counters()` tells.
    pub SPILL_BYTES: Sampled = Sampled::gauge("instance_overlay_spill_bytes", &[]);
}
