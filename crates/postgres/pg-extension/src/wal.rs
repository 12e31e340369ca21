//! The path of WAL to the instance process, and of its acknowledgments back, on which the walsender is only a fallback.
//!
//! `docs/internals/decisions/0001-the-shipper-is-a-standby.md` describes the design.

pub mod channel;
pub mod commit_wait;
pub mod flush_notices;
pub mod recycling;
pub mod walsender;
