//! What the instance process tells in numbers.
//!
//! What is about the volume as its writer sees it is named `volume_…`, what is about the process `instance_…`.

use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};

telemetry::metrics! {
    /// The instance.
    pub INSTANCE;
    /// Whether the database server is running and its log is being sent to storage (1) or not (0). An automatic pause counts as 1.
    pub(crate) AVAILABLE: Sampled = Sampled::gauge("instance_available", &[]);
    /// Whether the database server is paused (1) or not (0). A pause ends when the next server is available.
    pub(crate) PAUSED: Sampled = Sampled::gauge("instance_paused", &[]);
    /// Times that the database server was stopped because the cluster was idle.
    pub(crate) PAUSES: Counter = Counter::new("instance_pauses_total");
    /// Times that the database server was started after a pause.
    pub(crate) RESUMES: Counter = Counter::new("instance_resumes_total");
    /// Time from the first request to resume until the writer is available.
    pub(crate) RESUME_SECONDS: Histogram<16> = Histogram::seconds("instance_resume_seconds");
    /// Replica lag of a reader: the age of the oldest durable WAL that it has not replayed, or the time since its last
    /// contact with a writer if that is longer.
    pub(crate) LAG_SECONDS: Sampled = Sampled::seconds("instance_reader_lag_seconds", &[]);
    /// Whether a reader receives the writer's WAL (1) or not (0).
    pub(crate) HEARS_WRITER: Sampled = Sampled::gauge("instance_reader_hears_writer", &[]);
    /// Times that a MariaDB reader replaced its server with one at a later position, by cause.
    pub READER_RENEWALS: CounterBy<4> =
        CounterBy::new("instance_reader_renewals_total", &["cause"], ["lag", "replication", "size", "age"]);
    /// Times that the background comparison found other rows on this MariaDB instance than on the writer, and restarted it.
    pub ROW_DIFFERENCES: Counter = Counter::new("instance_row_differences_total");
    /// Size of the changed pages that a MariaDB reader keeps on its own disk until its next renewal.
    pub(crate) READER_CHANGED_BYTES: Sampled = Sampled::gauge("instance_reader_changed_bytes", &[]);
    /// Whether a writer on several hosts holds the read lease (1) or not (0). Without it, statements wait.
    pub(crate) HOLDS_LEASE: Sampled = Sampled::gauge("instance_read_lease_held", &[]);
    /// How long the writer has been unable to commit.
    pub(crate) STALLED_SECONDS: Sampled = Sampled::seconds("instance_stalled_seconds", &[]);
    /// Whether the writer refuses growth (1), because the disks of the storage nodes are full.
    pub(crate) VOLUME_FULL: Sampled = Sampled::gauge("volume_full", &[]);
    /// Time that a new writer waited after volume recovery for its predecessor's read lease to end.
    pub(crate) LEASE_WAIT_SECONDS: Histogram<16> = Histogram::seconds("instance_read_lease_wait_seconds");
    /// Absolute difference between this host's clock and the volume's time, which is the median of the zones' clocks.
    pub(crate) CLOCK_SKEW_SECONDS: Sampled = Sampled::seconds("instance_clock_skew_seconds", &[]);
    /// The loss window of asynchronous commits on a writer. With 0, all commits are synchronous.
    pub(crate) ASYNC_WINDOW_SECONDS: Sampled = Sampled::seconds("instance_async_commit_window_seconds", &[]);
    /// Commits that were acknowledged without waiting for the write quorum, since the server started.
    pub(crate) ASYNC_COMMITS: Sampled = Sampled::counter("instance_async_commits_total", &[]);
    /// Commits that would have been asynchronous, but waited because the loss window was full or suspended.
    pub(crate) ASYNC_WAITS: Sampled = Sampled::counter("instance_async_commit_waits_total", &[]);
    /// WAL between the durable LSN and the last asynchronous commit, which a crash could lose.
    pub(crate) ASYNC_PENDING_BYTES: Sampled = Sampled::gauge("instance_async_commit_pending_bytes", &[]);
    /// Commits that released their locks before they were durable, since the server started.
    pub(crate) EARLY_COMMITS: Sampled = Sampled::counter("instance_early_commits_total", &[]);
    /// Replies that waited for such a commit of another session.
    pub(crate) EARLY_WAITS: Sampled = Sampled::counter("instance_early_commit_waits_total", &[]);
    /// WAL that a logical replication slot retains in the volume.
    pub(crate) SLOT_RETAINED_BYTES: Sampled = Sampled::gauge("instance_replication_slot_retained_bytes", &["slot"]);
    /// The slot is invalidated if it retains more than this.
    pub(crate) SLOT_LIMIT_BYTES: Sampled = Sampled::gauge("instance_replication_slot_limit_bytes", &["slot"]);
    /// Durable WAL that the slot's consumer has not confirmed.
    pub(crate) SLOT_LAG_BYTES: Sampled = Sampled::gauge("instance_replication_slot_lag_bytes", &["slot"]);
    /// Whether a consumer is using the slot (1) or not (0).
    pub(crate) SLOT_ACTIVE: Sampled = Sampled::gauge("instance_replication_slot_active", &["slot"]);
    /// Whether the slot has been invalidated (1) or not (0).
    pub(crate) SLOT_INVALID: Sampled = Sampled::gauge("instance_replication_slot_invalid", &["slot"]);
    /// The current writer epoch.
    pub(crate) EPOCH: Sampled = Sampled::gauge("instance_epoch", &[]);
    /// Writer epochs started. Each one performs volume recovery and starts the database server.
    pub(crate) WRITER_EPOCHS: Counter = Counter::new("instance_reigns_total");
    /// Writer epochs that ended with a failure. The next epoch starts automatically.
    pub(crate) WRITER_EPOCHS_BROKEN: Counter = Counter::new("instance_reigns_broken_total");
    /// Times that one of several writers has forked the volume of another one in order to join.
    pub GROUP_JOINS: Counter = Counter::new("instance_writer_joins_total");
    /// Times that one of several writers has fenced all others and begun a new term, which includes a start of the cluster.
    pub GROUP_RECOVERIES: Counter = Counter::new("instance_writer_recoveries_total");
    /// Volumes that one of several writers has fenced, including its own earlier ones.
    pub GROUP_FENCES: Counter = Counter::new("instance_writer_fences_total");
    /// Compressed page versions that a secondary region has downloaded for seeding and catch-ups.
    pub(crate) TRANSFERRED_BYTES: Counter = Counter::new("instance_global_transferred_bytes_total");
    /// Times that seeding or a catch-up began again, usually because the primary's GC horizon had passed it.
    pub(crate) TRANSFER_RESTARTS: Counter = Counter::new("instance_global_transfer_restarts_total");
    /// Starts of PostgreSQL. All but the first are restarts.
    pub POSTGRESQL_STARTS: Counter = Counter::new("instance_postgresql_starts_total");
    /// Duration of volume recovery, including the request for a new writer epoch.
    pub(crate) OPEN_SECONDS: Histogram<16> = Histogram::seconds("volume_open_seconds");
    /// Whether a quorum is available (1) or lost (0). Commits need the `write` quorum, and volume recovery needs the
    /// `read` quorum.
    pub(crate) QUORUM: Sampled = Sampled::gauge("volume_quorum", &["kind"]);
    /// Whether the segment currently accepts WAL (1) or not (0).
    pub(crate) COPY_LIVE: Sampled = Sampled::gauge("volume_copy_live", &["node", "segment"]);
    /// Durable WAL that the segment has not acknowledged yet.
    pub(crate) COPY_LAG_BYTES: Sampled = Sampled::gauge("volume_copy_lag_bytes", &["node", "segment"]);
    /// Requests that a segment refused or that could not be sent to it. The writer backs off after each.
    pub(crate) COPY_REFUSALS: Counter = Counter::new("volume_copy_refusals_total");
    /// WAL that was received from the database server and is not durable yet, including that of waiting commits.
    pub(crate) DURABLE_LAG_BYTES: Sampled = Sampled::gauge("volume_durable_lag_bytes", &[]);
    /// Limit on WAL in flight to storage. At this limit, the database server waits.
    pub(crate) WINDOW_BYTES: Sampled = Sampled::gauge("volume_window_limit_bytes", &[]);
    /// Size of the relations in the volume.
    pub(crate) SIZE_BYTES: Sampled = Sampled::gauge("volume_size_bytes", &[]);
    /// The retention period for old page versions and WAL.
    pub(crate) RETENTION_SECONDS: Sampled = Sampled::seconds("volume_retention_seconds", &[]);
    /// Whether the retention period is shortened because a storage node's disk is nearly full (1) or not (0).
    pub(crate) RETENTION_GIVES_WAY: Sampled = Sampled::gauge("volume_retention_gives_way", &[]);
    /// WAL between the GC horizon and the durable LSN.
    pub(crate) GC_HORIZON_LAG_BYTES: Sampled = Sampled::gauge("volume_floor_lag_bytes", &[]);
    /// Size of each WAL flush.
    pub(crate) FLUSH_BYTES: Histogram<9> = Histogram::bytes("volume_flush_bytes");
    /// Flushes that are not durable yet.
    pub(crate) FLUSHES_IN_FLIGHT: Gauge = Gauge::new("volume_flushes_in_flight");
    /// Delays between flushes, by which a CPU-bound writer groups more commits. Flushes without a delay are not counted.
    pub(crate) COMMIT_DELAY_SECONDS: Histogram<16> = Histogram::seconds("volume_commit_delay_seconds");
    /// Time from the creation of a flush until a write quorum has acknowledged it. This is the storage part of commit
    /// latency.
    pub(crate) COMMIT_SECONDS: Histogram<16> = Histogram::seconds("volume_commit_seconds");
    /// WAL received from the database server, or from the primary region.
    pub LOG_RECEIVED_BYTES: Counter = Counter::new("instance_log_received_bytes_total");
    /// WAL sent to all segments in this writer epoch, including framing.
    pub(crate) LOG_SENT_BYTES: Sampled = Sampled::counter("instance_log_sent_bytes_total", &[]);
    /// Pages read from storage nodes, including read-ahead.
    pub(crate) PAGES_READ: Counter = Counter::new("instance_pages_read_total");
    /// Latency of successful page reads from storage nodes, including retries on other segments.
    pub(crate) PAGE_READ_SECONDS: Histogram<16> = Histogram::seconds("instance_page_read_seconds");
    /// Page reads that were sent to another segment before the first one had answered.
    pub(crate) READS_HEDGED: Counter = Counter::new("instance_page_reads_hedged_total");
    /// Failed page reads: no segment answered in time (`unreachable`), the page cannot be materialized (`wrong`), or
    /// another writer has taken over the volume (`fenced`).
    pub(crate) READS_FAILED: CounterBy<3> = CounterBy::new("instance_page_reads_failed_total", &["reason"], [
        "unreachable", "wrong", "fenced"
    ]);
    /// Page reads in progress.
    pub(crate) READS_UNDER_WAY: Gauge = Gauge::new("instance_page_reads_under_way");
    /// Pages requested before a backend asked for them, by read-ahead or by prefetching.
    pub(crate) READ_AHEAD_PAGES: Counter = Counter::new("instance_readahead_pages_total");
    /// Page requests of backends that were served from read-ahead.
    pub(crate) READ_AHEAD_HITS: Counter = Counter::new("instance_readahead_hits_total");
    /// Scans of parallel query that are open to the storage nodes. Each parallel worker has its own.
    pub(crate) SCANS: Gauge = Gauge::new("instance_scans");
    /// Scan requests that a storage node has `answered`, or that were `declined`, so that the backend read their pages.
    pub(crate) SCAN_REQUESTS: CounterBy<2> = CounterBy::new("instance_scan_requests_total", &["result"], [
        "answered", "declined"
    ]);
    /// Scan requests that were sent to another segment before the first one had answered.
    pub(crate) SCANS_HEDGED: Counter = Counter::new("instance_scan_requests_hedged_total");
    /// Pages that storage nodes have read for scans, without sending them.
    pub(crate) SCAN_PAGES: Counter = Counter::new("instance_scan_pages_total");
    /// Programs, transaction status and Bloom filters sent to storage nodes.
    pub(crate) SCAN_SENT_BYTES: Counter = Counter::new("instance_scan_sent_bytes_total");
    /// Results of scans received from storage nodes.
    pub(crate) SCAN_RECEIVED_BYTES: Counter = Counter::new("instance_scan_received_bytes_total");
    /// Connections of database backends to the page broker.
    pub(crate) BACKENDS: Gauge = Gauge::new("instance_backends");
    /// Backend connections that the page broker refused at its connection limit.
    pub(crate) BACKENDS_REFUSED: Counter = Counter::new("instance_backends_refused_total");
    /// IAM authentication tokens that were checked, by result. The audit log has the reason for each refusal.
    pub IAM_TOKENS: CounterBy<2> = CounterBy::new("instance_iam_tokens_total", &["result"], ["accepted", "refused"]);
    /// IAM authentication tokens that were checked against the last known access keys, because the metadata store did not answer.
    pub IAM_STALE_CHECKS: Counter = Counter::new("instance_iam_stale_checks_total");
    /// Times that the model gateway was started.
    pub GATEWAY_STARTS: Counter = Counter::new("instance_model_gateway_starts_total");
    /// Calls that the model gateway has ended, by kind. A batch of rows is one call.
    pub GATEWAY_CALLS: CounterBy<3> = CounterBy::new("instance_model_gateway_calls_total", &["kind"], ["model", "lambda", "s3"]);
    /// Calls of the model gateway that failed, or in which a row failed, by kind. Cancelled calls are not counted.
    pub GATEWAY_FAILURES: CounterBy<3> = CounterBy::new("instance_model_gateway_failures_total", &["kind"], ["model", "lambda", "s3"]);
    /// Duration of a call of the model gateway.
    pub GATEWAY_CALL_SECONDS: Histogram<16> = Histogram::seconds("instance_model_gateway_call_seconds");
    /// Rows that the database server passed to the model gateway for a model.
    pub GATEWAY_ROWS: Counter = Counter::new("instance_model_gateway_rows_total");
    /// HTTP requests to models and Lambda functions, including retries.
    pub GATEWAY_REQUESTS: Counter = Counter::new("instance_model_gateway_requests_total");
    /// HTTP requests that were repeated because a model was unavailable or throttling.
    pub GATEWAY_RETRIES: Counter = Counter::new("instance_model_gateway_retries_total");
    /// Requests of backends to the page broker, by kind.
    pub(crate) QUESTIONS: CounterBy<3> = CounterBy::new("instance_questions_total", &["kind"], [
        "fork_size", "fork_list", "page"
    ]);
    /// Segment moves started by rebalancing, because a disk is nearly full (`full`) or has been slower than the others
    /// for minutes (`slow`).
    pub(crate) REBALANCING_MOVES: CounterBy<2> = CounterBy::new("volume_heat_moves_total", &["reason"], ["full", "slow"]);
    /// The capacity for which a serverless instance's server is sized, at 2 GiB for each ACU. It is zero during a pause, and absent
    /// for an instance of a fixed size.
    pub(crate) CAPACITY_BYTES: Sampled = Sampled::gauge("instance_capacity_bytes", &[]);
    /// ACU-seconds that the instance has used while it was serverless and not paused.
    pub(crate) ACU_SECONDS: Sampled = Sampled::counter("instance_acu_seconds_total", &[]);
    /// The capacity to which the server can grow without a restart.
    pub(crate) CAPACITY_LIMIT_BYTES: Sampled = Sampled::gauge("instance_capacity_limit_bytes", &[]);
    /// The amount of distinct data that the server's buffers and caches can hold in memory at their present sizes.
    pub(crate) CACHEABLE_BYTES: Sampled = Sampled::gauge("instance_memory_cacheable_bytes", &[]);
    /// The amount of distinct data in the server's buffers and caches in memory.
    pub(crate) CACHED_BYTES: Sampled = Sampled::gauge("instance_memory_cached_bytes", &[]);
    /// Completed changes of the running server's capacity, by direction.
    pub(crate) RESIZES: CounterBy<2> = CounterBy::new("instance_resizes_total", &["direction"], ["up", "down"]);
    /// Time from reading a new capacity until the server's buffers and caches have their new sizes.
    pub(crate) RESIZE_SECONDS: Histogram<16> = Histogram::seconds("instance_resize_seconds");
    /// Memory limit of the page cache on the writer's host. Zero means that there is no page cache.
    pub(crate) CACHE_BYTES: Sampled = Sampled::gauge("instance_cache_limit_bytes", &[]);
    /// Size of the pages in the page cache.
    pub(crate) CACHE_USED_BYTES: Sampled = Sampled::gauge("instance_cache_bytes", &[]);
    /// Pages found in the page cache after a miss in shared buffers, since PostgreSQL started.
    pub(crate) CACHE_HITS: Sampled = Sampled::counter("instance_cache_hits_total", &[]);
    /// Pages found in neither shared buffers nor the page cache's memory. They were read from the disk cache or from
    /// the volume.
    pub(crate) CACHE_MISSES: Sampled = Sampled::counter("instance_cache_misses_total", &[]);
    /// Size limit of the disk cache, which holds pages that do not fit in memory. Zero means that there is no disk
    /// cache.
    pub(crate) CACHE_DISK_BYTES: Sampled = Sampled::gauge("instance_cache_disk_limit_bytes", &[]);
    /// Size of the pages in the disk cache.
    pub(crate) CACHE_DISK_USED_BYTES: Sampled = Sampled::gauge("instance_cache_disk_bytes", &[]);
    /// Pages found in the disk cache after a miss in memory, since PostgreSQL started.
    pub(crate) CACHE_DISK_HITS: Sampled = Sampled::counter("instance_cache_disk_hits_total", &[]);
    /// Scans of parallel query, since PostgreSQL started.
    pub(crate) QUERY_SCANS: Sampled = Sampled::counter("instance_parallel_query_scans_total", &[]);
    /// Pages that parallel query has evaluated in PostgreSQL (`local`) or in storage nodes (`storage`).
    pub(crate) QUERY_PAGES: Sampled = Sampled::counter("instance_parallel_query_pages_total", &["location"]);
    /// Pages that parallel query has handed back to PostgreSQL's executor.
    pub(crate) QUERY_HANDED_BACK_PAGES: Sampled = Sampled::counter("instance_parallel_query_handed_back_pages_total", &["reason"]);
    /// Pages that parallel query sent to storage, and then had to read itself.
    pub(crate) QUERY_DECLINED_PAGES: Sampled = Sampled::counter("instance_parallel_query_declined_pages_total", &[]);
    /// Size of the results that parallel query has received from storage nodes.
    pub(crate) QUERY_STORAGE_BYTES: Sampled = Sampled::counter("instance_parallel_query_storage_bytes_total", &[]);
    /// Rows that the Bloom filters of hash joins have removed from scans.
    pub(crate) QUERY_BLOOM_FILTERED_ROWS: Sampled = Sampled::counter("instance_parallel_query_bloom_filtered_rows_total", &[]);
    /// Size of the spill file, which holds pages that do not fit in the overlay in PostgreSQL's shared memory. `SELECT
    /// borealis_counters()` reports the rest of the overlay.
    pub SPILL_BYTES: Sampled = Sampled::gauge("instance_overlay_spill_bytes", &[]);
    /// Whether this region is the primary of its global database (1) or a secondary (0).
    pub(crate) GLOBAL_PRIMARY: Sampled = Sampled::gauge("instance_global_primary", &[]);
    /// The state of this region in its global database, as a label with the value 1.
    pub(crate) GLOBAL_STATE: Sampled = Sampled::gauge("instance_global_state", &["state"]);
    /// Regions of the global database whose reports do not arrive.
    pub(crate) GLOBAL_UNREACHABLE: Sampled = Sampled::gauge("instance_global_unreachable_regions", &[]);
    /// The age of the oldest durable WAL that a secondary region may lack. The primary reports every secondary, and a secondary itself.
    pub(crate) GLOBAL_LAG_SECONDS: Sampled = Sampled::seconds("instance_global_lag_seconds", &["region"]);
    /// Durable WAL that a secondary region is known to lack.
    pub(crate) GLOBAL_LAG_BYTES: Sampled = Sampled::gauge("instance_global_lag_bytes", &["region"]);
    /// Whether commits wait because no secondary region is within the RPO (1) or not (0).
    pub(crate) GLOBAL_RPO_EXCEEDED: Sampled = Sampled::gauge("instance_global_rpo_exceeded", &[]);
    /// Times that commits began to wait for the RPO.
    pub(crate) GLOBAL_RPO_WAITS: Counter = Counter::new("instance_global_rpo_waits_total");
    /// Switchovers in which this instance has handed over to another region.
    pub(crate) GLOBAL_SWITCHOVERS: Counter = Counter::new("instance_global_switchovers_total");
    /// Switchovers that were cancelled, by an operator or because their target made no progress.
    pub(crate) GLOBAL_SWITCHOVERS_CANCELLED: Counter = Counter::new("instance_global_switchovers_cancelled_total");
    /// Compressed WAL and heartbeats that a secondary region has received from the primary's storage nodes.
    pub(crate) STREAM_RECEIVED_BYTES: Counter = Counter::new("instance_stream_received_bytes_total");
    /// Times that a secondary region gave up a segment of the primary because it was silent, was behind or refused.
    pub(crate) STREAM_SWITCHES: Counter = Counter::new("instance_stream_switches_total");
}
