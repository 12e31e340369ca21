//! Parallel query: sequential scans whose pages are evaluated a page at a time, in the backend or in the storage nodes.

pub mod aggregate;
pub mod bloom;
pub mod conditions;
pub mod consumers;
pub mod cost;
pub mod counters;
pub mod eligibility;
pub mod explain;
pub mod handed_back;
pub mod jit;
pub mod node;
pub mod page_scan;
pub mod refusals;
pub mod rows;
pub mod settings;
pub mod sort_bound;
pub mod storage;
pub mod translate;
