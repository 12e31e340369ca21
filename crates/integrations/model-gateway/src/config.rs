//! The settings and the limits of the model gateway.

use std::path::PathBuf;
use std::time::Duration;

/// The time without a connection after which the gateway exits.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The calls that one instance has in progress.
pub const CALLS_MAX: usize = 512;
/// The models, functions and buckets of a cluster together.
pub const REGISTRATIONS_MAX: usize = 100;
/// The length of a registered name.
pub const NAME_BYTES_MAX: usize = 255;

/// The time for one request with its retries, unless the registration has another.
pub const TIMEOUT_SECONDS_DEFAULT: u64 = 60;
/// The longest timeout of a registration.
pub const TIMEOUT_SECONDS_MAX: u64 = 3600;
/// The simultaneous requests of one instance to one model or function, unless the registration has another number.
pub const CONCURRENCY_DEFAULT: usize = 8;
/// The highest concurrency of a registration.
pub const CONCURRENCY_MAX: usize = 64;

/// The attempts of a request that a model answers with a plain HTTP 500, which many servers send for a bad row.
pub const SERVER_ERROR_ATTEMPTS_MAX: u32 = 4;
/// The rejected rows of a batch after which the later rows are not sent.
pub const REJECTED_ROWS_MAX: usize = 8;

/// The body of a request to a model or a function, and that of its response. SageMaker and Lambda have the same limit.
pub const BODY_BYTES_MAX: usize = 6 << 20;
/// The texts in one request to Comprehend, which is that service's limit.
pub const COMPREHEND_ROWS_MAX: usize = 25;
/// The texts in one request for embeddings in the OpenAI protocol.
pub const OPENAI_ROWS_MAX: usize = 32;

/// How long a failing request of an import or an export is retried, once the S3 server has responded.
pub const S3_RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The files of one export to S3.
pub const EXPORT_FILES_MAX: usize = 1000;

/// How long a server may be silent while it sends its request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a call that waits checks whether it was cancelled.
pub(crate) const CANCEL_INTERVAL: Duration = Duration::from_millis(50);
/// How much of a service's message an error quotes.
pub(crate) const QUOTED_CHARACTERS_MAX: usize = 400;

/// What the gateway of one instance works with.
pub struct Config {
    /// The cluster's [`crate::registry::Registry`]. It is read for each call.
    pub registry_file: PathBuf,
    /// The weights of this host's local models.
    pub models_folder: PathBuf,
    /// See [`IDLE_TIMEOUT`].
    pub idle_timeout: Duration,
}
