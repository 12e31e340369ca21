//! Parallel query: sequential scans whose pages are evaluated a page at a time, in the backend or in the storage nodes.

pub mod counters;
pub mod settings;
pub mod storage;
pub mod translate;
