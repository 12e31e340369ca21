//! The limits of parallel query.

use compute::config as instance;
use pg_scan::config as scan;
use storage_node::config::{SCAN_CONTEXTS_MAX, SCAN_QUEUE_MAX, SCAN_TIME_MAX, StorageConfig};
use wire_format::scan::{CONTEXT_BYTES_MAX, SCAN_PAGES_MAX};

use super::fixed::Row;
use super::quantities::{share, size, time};

const NOT_EVALUATED: &str = "PostgreSQL's executor does the work.";
const HANDED_BACK: &str = "The page is handed back.";
const EVALUATED_LOCALLY: &str = "The pages are evaluated locally.";
const REFUSED: &str = "Another node takes the request, or the pages are evaluated locally.";

pub fn rows(node: &StorageConfig) -> Vec<Row> {
    [evaluator(), instances(), storage_nodes(node)].concat()
}

fn evaluator() -> Vec<Row> {
    vec![
        (
            "Nesting of an expression, in which one level of SQL counts as three",
            scan::DEPTH_MAX.to_string(),
            NOT_EVALUATED,
        ),
        (
            "Operators, columns and constants in a scan's expressions",
            scan::STEPS_MAX.to_string(),
            NOT_EVALUATED,
        ),
        (
            "Grouping keys and aggregates of a scan",
            scan::OUTPUTS_MAX.to_string(),
            NOT_EVALUATED,
        ),
        (
            "Elements of a scan's `IN` lists, with the values of its enums and the changes of its time zones",
            scan::LIST_ELEMENTS_MAX.to_string(),
            NOT_EVALUATED,
        ),
        (
            "Text and UUID constants of a scan",
            size(scan::CONSTANTS_BYTES_MAX as u64),
            NOT_EVALUATED,
        ),
        ("Scale of a `numeric`", scan::SCALE_MAX.to_string(), HANDED_BACK),
        (
            "Text that is compared, matched or hashed for one page",
            size(scan::PAGE_TEXT_BYTES_MAX as u64),
            HANDED_BACK,
        ),
        (
            "Text that one page adds to the groups, or that one expression computes for it",
            size(scan::PAGE_GROUPS_BYTES_MAX as u64),
            HANDED_BACK,
        ),
        (
            "Groups that a storage node holds for one request",
            size(scan::GROUPS_BYTES_MAX as u64),
            "They are passed on as partial aggregates.",
        ),
        (
            "Groups that a process holds for one aggregation",
            "`work_mem` × `hash_mem_multiplier`".to_owned(),
            "They are merged through temporary files.",
        ),
        (
            "Rows of `LIMIT` and `OFFSET` that bound a scan or a merge",
            scan::BOUND_ROWS_MAX.to_string(),
            "PostgreSQL's sort gets all rows.",
        ),
        (
            "Size of a Bloom filter",
            size(pg_scan::bloom::FILTER_BYTES_MAX as u64),
            "The filter removes fewer rows, or is not used.",
        ),
    ]
}

fn instances() -> Vec<Row> {
    vec![
        (
            "Concurrent scans in storage",
            format!(
                "{} for a process, {} for an instance",
                scan::PROCESS_STORAGE_SCANS_MAX,
                instance::SCANS_MAX
            ),
            EVALUATED_LOCALLY,
        ),
        (
            "Scan requests in flight",
            format!(
                "{} for a scan in each process, {} for an instance",
                scan::RUNS_IN_FLIGHT_MAX,
                instance::SCAN_REQUESTS_MAX
            ),
            "Further requests wait.",
        ),
        (
            "Memory for scans in the instance process",
            size(instance::SCAN_MEMORY_BYTES_MAX as u64),
            EVALUATED_LOCALLY,
        ),
        (
            "Context of a scan: expressions, transaction status and Bloom filters",
            size(CONTEXT_BYTES_MAX as u64),
            "A Bloom filter is left out, or the pages are evaluated locally.",
        ),
        (
            "Wait until the WAL that a scan sees is durable",
            time(scan::DURABILITY_WAIT_MAX),
            EVALUATED_LOCALLY,
        ),
        (
            "Wait for the answer to a scan request",
            time(instance::SCAN_REQUEST_TIME_MAX),
            EVALUATED_LOCALLY,
        ),
    ]
}

fn storage_nodes(node: &StorageConfig) -> Vec<Row> {
    vec![
        (
            "Work of one scan request",
            format!("{SCAN_PAGES_MAX} pages, or {}", time(SCAN_TIME_MAX)),
            "The remaining pages take another request.",
        ),
        (
            "Scan threads of a storage node",
            format!(
                "Half of the CPUs; {} to {} with the default `memory_bytes`",
                node.scan_threads_max(1),
                node.scan_threads_max(usize::MAX)
            ),
            "Further requests wait.",
        ),
        (
            "Scan requests that wait in a storage node",
            SCAN_QUEUE_MAX.to_string(),
            REFUSED,
        ),
        (
            "Scan contexts that a storage node caches",
            format!(
                "{SCAN_CONTEXTS_MAX}, or {}",
                share(node, node.scan_context_bytes().into())
            ),
            "The least recently used is evicted, and sent again on demand.",
        ),
        (
            "Unsent scan results of a storage node",
            share(node, node.scan_answer_bytes().into()),
            REFUSED,
        ),
    ]
}
