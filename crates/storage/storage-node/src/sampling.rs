//! The metrics that are read from the node when they are asked for.

use std::path::Path;

use io::DiskSpace;
use segment::Segment;
use telemetry::metrics::Scrape;
use units::Position;
use wire_format::message::SegmentHealth;

use crate::group_commit;
use crate::metrics;
use crate::network::Served;
use crate::node::{LINKS_MAX, Node};
use crate::reencryption;

/// States of segments, as the metrics call them.
const HEALTHS: [&str; 6] = ["complete", "catching_up", "copying", "stranded", "mending", "damaged"];

/// How the node is just now.
pub(crate) fn look_up(served: &Served, directory: &Path, memory_bytes: u64, scrape: &mut Scrape) {
    let node = &*served.node;
    let queued_count = group_commit::QUEUE_MAX.saturating_sub(served.work.capacity());
    scrape.set(&metrics::JOURNAL_QUEUE, &[], queued_count as u64);
    scrape.set(&metrics::READ_QUEUE, &[], served.reads.count() as u64);
    scrape.set(&metrics::SCAN_QUEUE, &[], served.scans.queued_count() as u64);
    scrape.set(&metrics::JOURNAL_STOPPED, &[], u64::from(node.stopped().is_some()));
    scrape.set(&metrics::JOURNAL_BYTES_MAX, &[], node.journal_retained_bytes_max);
    scrape.set(&metrics::MEMORY_LIMIT_BYTES, &[], memory_bytes);
    scrape.set(&metrics::REPAIR_LIMIT, &[], node.repair_bytes_per_second_busy);
    segments(node, scrape);
    store(node, scrape);
    encryption(node, scrape);
    match DiskSpace::of(directory) {
        Ok(disk) => {
            scrape.set(&metrics::DISK_FREE_BYTES, &[], disk.free_bytes);
            scrape.set(&metrics::DISK_SIZE_BYTES, &[], disk.total_bytes);
        }
        Err(error) => tracing::warn!(%error, "metrics.look_up"),
    }
}

fn segments(node: &Node, scrape: &mut Scrape) {
    let mut by_health = [0; HEALTHS.len()];
    for segment in node.status().segments {
        let id = segment.segment.to_string();
        let durable = segment.durable.lsn.raw();
        let behind = |at: Position| durable.saturating_sub(at.lsn.raw());
        scrape.set(&metrics::SEGMENT_LAG_BYTES, &[&id], behind(segment.complete));
        scrape.set(&metrics::SEGMENT_FLOOR_LAG_BYTES, &[&id], behind(segment.floor));
        scrape.set(&metrics::SEGMENT_LAYER_BYTES, &[&id], segment.layer_bytes);
        scrape.set(&metrics::SEGMENT_UNFETCHED_BYTES, &[&id], segment.unfetched_bytes);
        scrape.set(&metrics::SEGMENT_COPIED_BYTES, &[&id], segment.copied_bytes);
        scrape.set(
            &metrics::SEGMENT_COPIED_BYTES_EXPECTED,
            &[&id],
            segment.copied_bytes_expected,
        );
        let at = match segment.health() {
            SegmentHealth::Complete => 0,
            SegmentHealth::CatchingUp => 1,
            SegmentHealth::Copying => 2,
            SegmentHealth::Stranded => 3,
            SegmentHealth::Repairing => 4,
            SegmentHealth::Damaged => 5,
        };
        by_health[at] += 1;
    }
    for (state, count) in HEALTHS.iter().zip(by_health) {
        scrape.set(&metrics::SEGMENTS, &[state], count);
    }
    let links: usize = node.segments().values().map(Segment::links_held).sum();
    scrape.set(&metrics::LINKS, &[], links as u64);
    scrape.set(&metrics::LINKS_LIMIT, &[], LINKS_MAX as u64);
}

fn store(node: &Node, scrape: &mut Scrape) {
    let status = node.store.status();
    let layer_bytes = status.layer_file_bytes;
    scrape.set(&metrics::JOURNAL_BYTES, &[], status.journal_bytes);
    scrape.set(&metrics::TABLE_BYTES, &[], status.memtable_bytes);
    scrape.set(&metrics::LAYERS, &[], status.layers_count as u64);
    scrape.set(&metrics::LAYER_BYTES, &[], layer_bytes);
    scrape.set(&metrics::RECLAIMABLE_BYTES, &[], status.reclaimable_bytes);
    scrape.set(&metrics::DISK_USED_BYTES, &[], status.journal_bytes + layer_bytes);
    let pages_read = node.pages_read.load(std::sync::atomic::Ordering::Relaxed);
    scrape.set(&metrics::PAGES_READ, &[], pages_read);
    let activity = node.store.activity();
    scrape.set(&metrics::BLOCKS_SEARCHED, &[], activity.blocks_searched);
    scrape.set(&metrics::JOURNAL_RECYCLED, &[], activity.journal_files_recycled);
    scrape.set(&metrics::TABLES_WRITTEN, &[], activity.memtables_written);
    scrape.set(&metrics::MERGES, &[], activity.compactions);
    scrape.set(&metrics::MERGE_BYTES_READ, &[], activity.compaction_bytes_read);
    scrape.set(
        &metrics::LAYER_BYTES_WRITTEN,
        &["table"],
        activity.memtable_bytes_written,
    );
    scrape.set(
        &metrics::LAYER_BYTES_WRITTEN,
        &["merge"],
        activity.compaction_bytes_written,
    );
    scrape.set(
        &metrics::LAYER_BYTES_WRITTEN,
        &["repair"],
        activity.rebuild_bytes_written,
    );
    scrape.set(
        &metrics::LAYER_BYTES_WRITTEN,
        &["mend"],
        activity.repaired_bytes_written,
    );
    let scrub = node.scrub_status();
    scrape.set(&metrics::SCRUB_ENDED, &[], scrub.ended_at);
    scrape.set(&metrics::SCRUB_UNDER_WAY, &[], u64::from(scrub.is_under_way));
    scrape.set(&metrics::SCRUB_FOUND, &[], scrub.damaged);
    scrape.set(&metrics::SCRUB_MENDED, &[], scrub.mended);
    let caches = [
        ("blocks", activity.blocks),
        ("indexes", activity.indexes),
        ("pages", activity.pages),
    ];
    for (cache, used) in caches {
        scrape.set(&metrics::CACHE_BYTES, &[cache], used.bytes);
        scrape.set(&metrics::CACHE_HITS, &[cache], used.hits);
        scrape.set(&metrics::CACHE_MISSES, &[cache], used.misses);
    }
}

fn encryption(node: &Node, scrape: &mut Scrape) {
    let activity = node.store.activity();
    scrape.set(&metrics::REENCRYPTED_BYTES, &[], activity.reencrypted_bytes_written);
    scrape.set(&metrics::JOURNAL_RELOCATED_BYTES, &[], activity.relocated_bytes);
    let pending_bytes: u64 = reencryption::progress().iter().map(|volume| volume.pending_bytes).sum();
    scrape.set(&metrics::REENCRYPTION_PENDING_BYTES, &[], pending_bytes);
    let locked_count = node
        .segments()
        .keys()
        .filter_map(|id| node.store.missing_key(*id))
        .count();
    scrape.set(&metrics::LOCKED_SEGMENTS, &[], locked_count as u64);
}
