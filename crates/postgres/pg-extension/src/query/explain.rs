//! What `EXPLAIN ANALYZE` shows about a scan. The counts are totals of all loops and parallel workers.

use std::ffi::{CStr, CString};
use std::ptr::null;

use pg_scan::outcome::HandBack;

use crate::binding::pg_sys::{self, ExplainState, PlanState};
use crate::query::counters::ScanCounts;

/// Adds the counts to the node's properties. The text format leaves out the details that are zero.
///
/// # Safety
/// PostgreSQL must be explaining this node.
pub unsafe fn show(node: &PlanState, counts: ScanCounts, output: *mut ExplainState) {
    let text = |text: &str| CString::new(text).expect("names and numbers have no NUL");
    // SAFETY: the node and the output are valid, and PostgreSQL copies each text.
    unsafe {
        let Some(instrument) = node.instrument.as_ref().filter(|_| (*output).analyze) else {
            return;
        };
        let is_text = (*output).format == pg_sys::ExplainFormat::EXPLAIN_FORMAT_TEXT;
        if is_text && instrument.nloops == 0.0 {
            return;
        }
        let number = |label: &CStr, count| pg_sys::ExplainPropertyUInteger(label.as_ptr(), null(), count, output);
        let detail = |label, count| {
            if count != 0 || !is_text {
                number(label, count);
            }
        };
        // PostgreSQL shows this itself for a node with a filter, as an average for each loop.
        if (*node.plan).qual.is_null() {
            detail(
                c"Rows Removed by Filter",
                (instrument.nfiltered1 / instrument.nloops.max(1.0)).round() as u64,
            );
        }
        detail(c"Rows Removed by Bloom Filter", counts.bloom_filtered_rows);
        show_removed(node, c"Rows Removed by Limit", output);
        number(c"Pages Evaluated Locally", counts.local_pages);
        number(c"Pages Evaluated in Storage", counts.storage_pages);
        number(c"Pages Handed Back", counts.handed_back_pages.iter().sum());

        let label = c"Handed Back".as_ptr();
        let reasons = HandBack::ALL
            .map(HandBack::name)
            .into_iter()
            .zip(counts.handed_back_pages);
        let reasons = reasons.filter(|(_, pages)| *pages != 0);
        if is_text {
            let reasons: Vec<_> = reasons.map(|(reason, pages)| format!("{reason}={pages}")).collect();
            if !reasons.is_empty() {
                pg_sys::ExplainPropertyText(label, text(&reasons.join(" ")).as_ptr(), output);
            }
        } else {
            pg_sys::ExplainOpenGroup(label, label, true, output);
            reasons.for_each(|(reason, pages)| number(&text(reason), pages));
            pg_sys::ExplainCloseGroup(label, label, true, output);
        }
        detail(c"Pages Declined by Storage", counts.declined_pages);
        detail(c"Storage Bytes", counts.storage_bytes);
    }
}

/// Shows what a node has dropped for the nodes above it, unless that is nothing.
///
/// # Safety
/// PostgreSQL must be explaining this node.
pub unsafe fn show_removed(node: &PlanState, label: &CStr, output: *mut ExplainState) {
    // SAFETY: the node and the output are valid.
    unsafe {
        if let Some(instrument) = node
            .instrument
            .as_ref()
            .filter(|instrument| (*output).analyze && 0.0 < instrument.nfiltered2)
        {
            pg_sys::ExplainPropertyUInteger(label.as_ptr(), null(), instrument.nfiltered2 as u64, output);
        }
    }
}
