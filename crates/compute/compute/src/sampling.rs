//! The metrics that are read from the status when they are asked for.

use telemetry::metrics::Scrape;

use crate::capacity::used_acu_seconds;
use crate::config::Limits;
use crate::metrics;
use crate::status::{InstanceState, InstanceStatus, Quorum, Role, SharedStatus};
use crate::system::clock_offset_us;
use crate::topology::Topology;

/// How the instance is just now.
pub(crate) fn look_up(limits: &Limits, status: &SharedStatus, scrape: &mut Scrape) {
    status.borrow_mut().forget_ended_server();
    look_up_memory(&status.borrow(), scrape);
    look_up_parallel_query(&status.borrow(), scrape);
    look_up_commits(&status.borrow(), scrape);
    look_up_slots(&status.borrow(), scrape);
    let InstanceStatus {
        role,
        state,
        is_paused,
        epoch,
        quorum,
        copies,
        durable,
        in_flight_bytes,
        size_bytes,
        log_bytes_shipped,
        retention_seconds,
        retention_gives_way,
        floor,
        cache,
        lag_ms,
        hears_writer,
        changed_bytes,
        holds_lease,
        stalled_ms,
        is_full,
        ..
    } = &*status.borrow();
    scrape.set(
        &metrics::AVAILABLE,
        &[],
        u64::from(*state == InstanceState::Available || *is_paused),
    );
    scrape.set(&metrics::PAUSED, &[], u64::from(*is_paused));
    scrape.set_known(&metrics::EPOCH, &[], *epoch);
    scrape.set_known(
        &metrics::LAG_SECONDS,
        &[],
        lag_ms.map(|lag| lag.saturating_mul(1_000_000)),
    );
    scrape.set_known(&metrics::HEARS_WRITER, &[], hears_writer.map(u64::from));
    scrape.set_known(&metrics::READER_CHANGED_BYTES, &[], *changed_bytes);
    scrape.set_known(&metrics::HOLDS_LEASE, &[], holds_lease.map(u64::from));
    let skew_us = clock_offset_us().unsigned_abs();
    scrape.set(&metrics::CLOCK_SKEW_SECONDS, &[], skew_us.saturating_mul(1000));
    let of_writer = |value| (*role == Some(Role::Writer)).then_some(value);
    scrape.set_known(
        &metrics::STALLED_SECONDS,
        &[],
        of_writer(stalled_ms.saturating_mul(1_000_000)),
    );
    scrape.set_known(&metrics::VOLUME_FULL, &[], of_writer(u64::from(*is_full)));
    for (kind, quorum) in [("write", &quorum.write), ("read", &quorum.read)] {
        // A reader does not know.
        let holds = (*role != Some(Role::Reader)).then_some(u64::from(*quorum == Quorum::Ok));
        scrape.set_known(&metrics::QUORUM, &[kind], holds);
    }
    for copy in copies {
        let segment = copy.member.segment.to_string();
        let labels = [copy.member.node.as_str(), segment.as_str()];
        scrape.set(&metrics::COPY_LIVE, &labels, u64::from(copy.live));
        let lag = durable.raw().saturating_sub(copy.complete.raw());
        scrape.set(&metrics::COPY_LAG_BYTES, &labels, lag);
    }
    scrape.set(&metrics::DURABLE_LAG_BYTES, &[], *in_flight_bytes);
    scrape.set(&metrics::WINDOW_BYTES, &[], limits.window_bytes_max);
    scrape.set(&metrics::SIZE_BYTES, &[], *size_bytes);
    scrape.set(
        &metrics::RETENTION_SECONDS,
        &[],
        retention_seconds.saturating_mul(1_000_000_000),
    );
    scrape.set(&metrics::RETENTION_GIVES_WAY, &[], u64::from(*retention_gives_way));
    scrape.set(
        &metrics::GC_HORIZON_LAG_BYTES,
        &[],
        durable.raw().saturating_sub(floor.raw()),
    );
    scrape.set(&metrics::LOG_SENT_BYTES, &[], *log_bytes_shipped);
    let cache = cache.clone().unwrap_or_default();
    scrape.set(&metrics::CACHE_BYTES, &[], cache.size_bytes);
    scrape.set(&metrics::CACHE_USED_BYTES, &[], cache.used_bytes);
    scrape.set(&metrics::CACHE_HITS, &[], cache.hits);
    scrape.set(&metrics::CACHE_MISSES, &[], cache.misses);
    scrape.set(&metrics::CACHE_DISK_BYTES, &[], cache.disk_size_bytes);
    scrape.set(&metrics::CACHE_DISK_USED_BYTES, &[], cache.disk_used_bytes);
    scrape.set(&metrics::CACHE_DISK_HITS, &[], cache.disk_hits);
}

/// Only the epoch holder of a global database's cluster has these metrics.
pub(crate) fn look_up_regions(topology: &Topology, status: &InstanceStatus, scrape: &mut Scrape) {
    let view = topology.global.borrow();
    let Some(view) = view.as_ref().filter(|_| status.role != Some(Role::Reader)) else {
        return;
    };
    let (own, is_primary) = (&view.record.region, view.record.is_primary());
    let unreachable = view.regions.values().filter(|region| !region.is_reachable);
    scrape.set(&metrics::GLOBAL_PRIMARY, &[], u64::from(is_primary));
    scrape.set(&metrics::GLOBAL_UNREACHABLE, &[], unreachable.count() as u64);
    scrape.set(&metrics::GLOBAL_RPO_EXCEEDED, &[], u64::from(view.is_rpo_exceeded));
    let state = view.regions.get(own).and_then(|own| Some(own.report.as_ref()?.state));
    if let Some(state) = serde_json::json!(state).as_str() {
        scrape.set(&metrics::GLOBAL_STATE, &[state], 1);
    }
    for (name, region) in view.regions.iter().filter(|(name, _)| is_primary != (*name == own)) {
        let lag_ns = region.lag_ms.map(|lag| lag.saturating_mul(1_000_000));
        scrape.set_known(&metrics::GLOBAL_LAG_SECONDS, &[name], lag_ns);
        scrape.set_known(&metrics::GLOBAL_LAG_BYTES, &[name], region.lag_bytes);
    }
}

fn look_up_memory(status: &InstanceStatus, scrape: &mut Scrape) {
    let capacity = match status.is_paused {
        true => Some(0),
        false => status.memory.and_then(|memory| memory.capacity_bytes),
    };
    scrape.set_known(&metrics::CAPACITY_BYTES, &[], capacity);
    scrape.set(&metrics::ACU_SECONDS, &[], used_acu_seconds());
    let memory = status.memory.unwrap_or_default();
    scrape.set(&metrics::CAPACITY_LIMIT_BYTES, &[], memory.capacity_bytes_max);
    scrape.set(&metrics::CACHEABLE_BYTES, &[], memory.cacheable_bytes);
    scrape.set(&metrics::CACHED_BYTES, &[], memory.cached_bytes);
}

fn look_up_parallel_query(status: &InstanceStatus, scrape: &mut Scrape) {
    let Some(work) = &status.parallel_query else { return };
    scrape.set(&metrics::QUERY_SCANS, &[], work.scans);
    scrape.set(&metrics::QUERY_PAGES, &["local"], work.local_pages);
    scrape.set(&metrics::QUERY_PAGES, &["storage"], work.storage_pages);
    for (reason, pages) in &work.handed_back_pages {
        scrape.set(&metrics::QUERY_HANDED_BACK_PAGES, &[reason], *pages);
    }
    scrape.set(&metrics::QUERY_DECLINED_PAGES, &[], work.declined_pages);
    scrape.set(&metrics::QUERY_STORAGE_BYTES, &[], work.storage_bytes);
    scrape.set(&metrics::QUERY_BLOOM_FILTERED_ROWS, &[], work.bloom_filtered_rows);
}

fn look_up_commits(status: &InstanceStatus, scrape: &mut Scrape) {
    let report = status.async_commits;
    scrape.set(
        &metrics::ASYNC_WINDOW_SECONDS,
        &[],
        report.window_ms.saturating_mul(1_000_000),
    );
    scrape.set(&metrics::ASYNC_COMMITS, &[], report.commits);
    scrape.set(&metrics::ASYNC_WAITS, &[], report.waits);
    scrape.set(&metrics::ASYNC_PENDING_BYTES, &[], report.pending_bytes);
    scrape.set(&metrics::EARLY_COMMITS, &[], status.early_commits.commits);
    scrape.set(&metrics::EARLY_WAITS, &[], status.early_commits.waits);
}

fn look_up_slots(status: &InstanceStatus, scrape: &mut Scrape) {
    for slot in &status.replication_slots {
        let name = &[slot.name.as_str()];
        scrape.set(&metrics::SLOT_RETAINED_BYTES, name, slot.retained_bytes(status.durable));
        scrape.set_known(&metrics::SLOT_LIMIT_BYTES, name, slot.retained_bytes_max);
        scrape.set_known(&metrics::SLOT_LAG_BYTES, name, slot.lag_bytes(status.durable));
        scrape.set(&metrics::SLOT_ACTIVE, name, slot.is_active.into());
        scrape.set(&metrics::SLOT_INVALID, name, slot.invalid_because.is_some().into());
    }
}
