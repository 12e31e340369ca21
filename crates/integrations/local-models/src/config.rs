//! The limits of the local models.

use std::time::Duration;

/// The tokens of a text that the local embedding model reads.
pub const EMBEDDING_TOKENS_MAX: usize = 256;
/// The tokens of a text that the local sentiment model reads.
pub const SENTIMENT_TOKENS_MAX: usize = 512;
/// The beginning of a text in which a local model looks for tokens.
pub const TEXT_BYTES_MAX: usize = 64 << 10;
/// The threads of each local model.
pub const THREADS_MAX: usize = 4;

/// The tokens in one run of a model. A cancellation, and each other session, waits for one run.
pub(crate) const RUN_TOKENS_MAX: usize = 512;
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a server may be silent during a download. A caching mirror may fetch the whole file first.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(300);
