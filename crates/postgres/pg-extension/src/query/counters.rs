//! What parallel query has done since the server started, for `borealis_counters()` and the instance's metrics.
//!
//! The counters are in the file that the instance process shares with the server. Without that process, nothing is counted.

use page_cache::scan_counters::HAND_BACK_REASONS;
pub use page_cache::scan_counters::ScanCounts;
use pg_scan::outcome::HandBack;

use crate::memory::sizing;

const _: () = {
    assert!(HandBack::ALL.len() == HAND_BACK_REASONS.len());
    let mut index = 0;
    while index < HandBack::ALL.len() {
        let reason = HandBack::ALL[index];
        assert!(reason.name().eq_ignore_ascii_case(HAND_BACK_REASONS[reason as usize]));
        index += 1;
    }
};

/// Adds work that has not been counted yet. This raises no error, so a memory context callback may call it.
pub fn add(counts: ScanCounts) {
    if let Some(shared) = sizing::shared() {
        shared.scans.add(counts);
    }
}

/// Each counter with its name in `borealis_counters()`.
pub fn all() -> impl Iterator<Item = (String, u64)> {
    let counts = sizing::shared().map(|shared| shared.scans.load()).unwrap_or_default();
    let totals = [
        ("scans", counts.scans),
        ("local_pages", counts.local_pages),
        ("storage_pages", counts.storage_pages),
        ("declined_pages", counts.declined_pages),
        ("storage_bytes", counts.storage_bytes),
        ("bloom_filtered_rows", counts.bloom_filtered_rows),
        ("handed_back_pages", counts.handed_back_pages.iter().sum()),
    ];
    let totals = totals.map(|(name, count)| (format!("parallel_query_{name}"), count));
    let reasons = HAND_BACK_REASONS.map(|reason| format!("parallel_query_handed_back_pages_{reason}"));
    totals
        .into_iter()
        .chain(reasons.into_iter().zip(counts.handed_back_pages))
}
