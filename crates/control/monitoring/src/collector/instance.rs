//! Derives an instance's sample from the gauges and totals of its process and of its database server.

use std::collections::HashMap;
use std::time::Instant;

use control_api::monitoring::{Metric, Unit};
use daemon_clients::scrape::Scrape;
use insights::{Counters, billable_writes};

use crate::ring::Sample;

/// The latest reading of each total, by name.
#[derive(Default)]
pub(super) struct Reading(HashMap<&'static str, (Instant, f64)>);

/// How much a total has grown since its previous reading.
#[derive(Clone, Copy)]
struct Increase {
    amount: f64,
    seconds: f64,
}

impl Reading {
    /// Adds what the instance process reports, if it has answered.
    pub(super) fn add_daemon(&mut self, sample: &mut Sample, scrape: Option<&Scrape>, page_bytes: f64, at: Instant) {
        let is_available = scrape.is_some_and(|scrape| scrape.value("instance_available") == Some(1.0));
        sample.set(Metric::InstanceAvailable, Some(is_available.into()));
        let Some(scrape) = scrape else { return };
        self.add_parallel_query(sample, scrape, at);
        let mut increase = |name| self.increase(name, at, scrape.value(name));
        let pages = increase("instance_pages_read_total");
        let scanned = amount(increase("instance_scan_pages_total")).unwrap_or(0.0);
        sample.set(Metric::VolumeReadIOPs, amount(pages).map(|pages| pages + scanned));
        sample.set(Metric::ReadIOPS, rate(pages));
        sample.set(Metric::ReadThroughput, rate(pages).map(|pages| pages * page_bytes));
        sample.set(
            Metric::ReadLatency,
            ratio(
                increase("instance_page_read_seconds_sum"),
                increase("instance_page_read_seconds_count"),
            ),
        );
        if sample.is_reader {
            let lag_ms = scrape
                .value("instance_reader_lag_seconds")
                .map(|seconds| seconds * 1000.0);
            for metric in [
                Metric::AuroraReplicaLag,
                Metric::AuroraReplicaLagMaximum,
                Metric::AuroraReplicaLagMinimum,
            ] {
                sample.set(metric, lag_ms);
            }
            return;
        }
        let latency = ratio(
            increase("volume_commit_seconds_sum"),
            increase("volume_commit_seconds_count"),
        );
        sample.set(Metric::CommitLatency, latency.map(|seconds| seconds * 1000.0));
        sample.set(Metric::WriteLatency, latency);
        let (flushes, bytes) = (increase("volume_flush_bytes_count"), increase("volume_flush_bytes_sum"));
        let writes = flushes
            .zip(bytes)
            .map(|(flushes, bytes)| billable_writes(flushes.amount as u64, bytes.amount as u64) as f64);
        sample.set(Metric::VolumeWriteIOPs, writes);
        sample.set(Metric::WriteIOPS, rate(flushes));
        sample.set(
            Metric::WriteThroughput,
            rate(increase("instance_log_received_bytes_total")),
        );
        sample.set(
            Metric::StorageNetworkTransmitThroughput,
            rate(increase("instance_log_sent_bytes_total")),
        );
        sample.set(Metric::WriteQuorum, scrape.value("volume_quorum{kind=\"write\"}"));
        if let Some(is_primary) = scrape.value("instance_global_primary").map(|value| value == 1.0) {
            add_regions(sample, scrape, is_primary);
            let received = amount(increase("instance_stream_received_bytes_total"));
            sample.set(
                Metric::AuroraGlobalDBDataTransferBytes,
                received.filter(|_| !is_primary),
            );
            sample.set(Metric::AuroraGlobalDBReplicatedWriteIO, writes.filter(|_| !is_primary));
        }
        // A writer knows its volume only after volume recovery.
        if is_available {
            let unavailable = scrape.values("volume_copy_live").filter(|live| *live == 0.0);
            sample.set(Metric::UnavailableSegments, Some(unavailable.count() as f64));
            sample.set(Metric::DiskQueueDepth, scrape.value("volume_flushes_in_flight"));
            let slot_lags = scrape.values("instance_replication_slot_lag_bytes");
            sample.set(Metric::OldestReplicationSlotLag, Some(slot_lags.fold(-1.0, f64::max)));
            sample.set(Metric::VolumeBytesUsed, scrape.value("volume_size_bytes"));
        }
    }

    /// Adds what the database server has reported at this time.
    pub(super) fn add_engine(&mut self, sample: &mut Sample, counters: &Counters, at: Instant) {
        let number = |count: Option<u64>| count.map(|count| count as f64);
        for (metric, gauge) in [
            (Metric::DatabaseConnections, Some(counters.connections)),
            (Metric::DBLoad, Some(counters.active_sessions)),
            (Metric::DBLoadCPU, Some(counters.sessions_on_cpu)),
            (
                Metric::DBLoadNonCPU,
                counters.active_sessions.checked_sub(counters.sessions_on_cpu),
            ),
            (Metric::BlockedTransactions, Some(counters.blocked_sessions)),
            (Metric::EngineUptime, Some(counters.uptime_seconds)),
            (Metric::ActiveTransactions, counters.open_transactions),
            (Metric::MaximumUsedTransactionIDs, counters.transaction_id_age),
            (Metric::RollbackSegmentHistoryListLength, counters.history_list_length),
        ] {
            sample.set(metric, number(gauge));
        }
        for (metric, total) in [
            (Metric::Queries, Some(counters.queries)),
            (Metric::CommitThroughput, Some(counters.commits)),
            (Metric::Deadlocks, Some(counters.deadlocks)),
            (Metric::SelectThroughput, counters.selects),
            (Metric::InsertThroughput, counters.inserts),
            (Metric::UpdateThroughput, counters.updates),
            (Metric::DeleteThroughput, counters.deletes),
            (Metric::LoginFailures, counters.login_failures),
            (Metric::AbortedClients, counters.aborted_clients),
            (Metric::RowLockTime, counters.row_lock_ms),
        ] {
            let increase = self.increase(metric.name(), at, number(total));
            let is_rate = metric.unit() == Unit::CountPerSecond;
            sample.set(metric, if is_rate { rate(increase) } else { amount(increase) });
        }
        let (hits, misses) = (counters.buffer_hits as f64, counters.buffer_misses as f64);
        let share = ratio(
            self.increase("buffer_hits", at, Some(hits)),
            self.increase("buffer_requests", at, Some(hits + misses)),
        );
        sample.set(Metric::BufferCacheHitRatio, share.map(|share| 100.0 * share));
    }

    fn add_parallel_query(&mut self, sample: &mut Sample, scrape: &Scrape, at: Instant) {
        for (metric, name) in [
            (
                Metric::ParallelQueryLocalPages,
                "instance_parallel_query_pages_total{location=\"local\"}",
            ),
            (
                Metric::ParallelQueryStoragePages,
                "instance_parallel_query_pages_total{location=\"storage\"}",
            ),
        ] {
            sample.set(metric, rate(self.increase(name, at, scrape.value(name))));
        }
    }

    /// `None` for the first reading, for a repeated one, and for a total that a restart has reset.
    fn increase(&mut self, name: &'static str, at: Instant, total: Option<f64>) -> Option<Increase> {
        let (earlier, before) = self.0.insert(name, (at, total?))?;
        let (amount, seconds) = (total? - before, (at - earlier).as_secs_f64());
        (0.0 <= amount && 0.0 < seconds).then_some(Increase { amount, seconds })
    }
}

/// The primary reports the lag of every secondary, and a secondary its own.
fn add_regions(sample: &mut Sample, scrape: &Scrape, is_primary: bool) {
    let lags_ms = || {
        scrape
            .values("instance_global_lag_seconds")
            .map(|seconds| seconds * 1000.0)
    };
    sample.set(Metric::AuroraGlobalDBReplicationLag, lags_ms().reduce(f64::max));
    sample.set(Metric::AuroraGlobalDBRPOLag, lags_ms().reduce(f64::min));
    sample.set(
        Metric::AuroraGlobalDBProgressLag,
        lags_ms().next().filter(|_| !is_primary),
    );
    sample.set(
        Metric::UnreachableRegions,
        scrape.value("instance_global_unreachable_regions"),
    );
    sample.set(Metric::RPOExceeded, scrape.value("instance_global_rpo_exceeded"));
}

fn amount(increase: Option<Increase>) -> Option<f64> {
    Some(increase?.amount)
}

fn rate(increase: Option<Increase>) -> Option<f64> {
    Some(increase?.amount / increase?.seconds)
}

fn ratio(part: Option<Increase>, whole: Option<Increase>) -> Option<f64> {
    Some(part?.amount / whole?.amount)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn neither_a_restart_nor_an_idle_second_yields_a_false_value() {
        let (mut reading, start) = (Reading::default(), Instant::now());
        let mut measure = |second, flushes: u32| {
            let names = [
                "volume_flush_bytes_count",
                "volume_commit_seconds_sum",
                "volume_commit_seconds_count",
            ];
            let (scrape, mut sample) = (
                Scrape(names.map(|name| format!("{name} {flushes}\n")).concat()),
                Sample::default(),
            );
            reading.add_daemon(&mut sample, Some(&scrape), 8192.0, start + Duration::from_secs(second));
            sample.values.split_off(1)
        };
        assert_eq!(measure(0, 100), []);
        assert_eq!(
            measure(2, 110),
            [
                (Metric::CommitLatency, 1000.0),
                (Metric::WriteLatency, 1.0),
                (Metric::WriteIOPS, 5.0)
            ]
        );
        assert_eq!(measure(3, 110), [(Metric::WriteIOPS, 0.0)]);
        assert_eq!(measure(4, 3), []);
    }
}
