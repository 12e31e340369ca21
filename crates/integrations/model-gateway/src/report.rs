//! What the gateway tells its instance process, which keeps the log and the metrics. Each report is a line of JSON.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use service_messages::{Class, Failure};

/// An event in the gateway.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    /// The gateway has accepted its first connection.
    Serving,
    /// A call has ended.
    Call(CallReport),
}

/// What a call was for, in the order of the metrics' labels.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum CallKind {
    /// A batch of rows for a model.
    Model,
    /// A Lambda function.
    Lambda,
    /// An import or an export.
    S3,
}

/// The outcome of one call.
#[derive(Debug, Serialize, Deserialize)]
pub struct CallReport {
    /// What it was for.
    pub kind: CallKind,
    /// The rows of its batch.
    pub rows_count: u64,
    /// Its HTTP requests to a model or a function, including retries.
    pub requests_count: u64,
    /// Its retries.
    pub retries_count: u64,
    /// How long it took.
    pub duration: Duration,
    /// Why it or its first failed row has no result.
    pub failure: Option<Failure>,
}

/// A failure as the log may have it. The message about a rejected input may quote the row.
pub(crate) fn for_log(failure: &Failure) -> Failure {
    match failure.class {
        Class::InvalidInput | Class::Failed => Failure::new(failure.class, "the SQL error has the details"),
        _ => failure.clone(),
    }
}
