//! What an operation reports while it runs.

use serde::{Deserialize, Serialize};

/// A report from a running operation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Notice {
    /// The operation has reached a step.
    Step(String),
    /// A remark that needs no action.
    Note(String),
    /// Something that the user should look at. The operation continues.
    Warning(String),
    /// A measurable step has advanced. It is complete when both numbers are equal.
    Progress {
        /// What is done to the bytes, such as "fetched".
        label: String,
        /// The bytes that are done.
        done_bytes: u64,
        /// The bytes of the whole step, or zero for a stream of unknown length.
        total_bytes: u64,
    },
}

/// Receives the notices of an operation.
pub trait Observer: Sync {
    /// Presents or records one notice.
    fn notify(&self, notice: Notice);
}
