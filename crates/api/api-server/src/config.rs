//! The limits of the API process.

use std::time::Duration;

pub use aws_rds::config::{PROXIES_MAX, PROXY_AUTH_BYTES_MAX, PROXY_ENDPOINTS_MAX};

/// Open connections. More wait in the listener's backlog.
pub const CONNECTIONS_MAX: usize = 256;
/// How long a TLS handshake may take.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection may wait for the headers of its next request, and then for the body.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The request line and the headers.
pub(crate) const HEAD_BYTES_MAX: usize = 32 << 10;
/// The body of a request to an AWS API. It is the limit of AWS's Data API.
pub const BODY_BYTES_MAX: usize = 4 << 20;
/// The body of a request from the console.
pub(crate) const CONSOLE_BODY_BYTES_MAX: usize = 64 << 10;
/// A refused body is read and discarded up to this size, because most clients read no response while they are sending.
pub(crate) const DISCARDED_BYTES_MAX: usize = 32 << 20;

/// The memory of all requests in progress. Further ones wait.
pub const MEMORY_BYTES: usize = 44 << 20;
/// The part of it for decoded inputs and for results, and so the limit of one input. The rest is for the bodies that have not been decoded.
pub const INPUTS_BYTES: usize = MEMORY_BYTES - 3 * BODY_BYTES_MAX;
/// How long a request waits for memory.
pub const MEMORY_TIMEOUT: Duration = Duration::from_secs(25);
/// A body, an input or a result up to this size belongs to its connection's memory, and never waits behind large ones.
pub(crate) const UNBUDGETED_BYTES_MAX: usize = 32 << 10;
