//! The limits of this crate.

use std::time::Duration;

/// How long a key service may take for one request, including its retries.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest response of a key service.
pub const RESPONSE_BYTES_MAX: u64 = 64 << 10;
/// The longest key file or credentials file.
pub const FILE_BYTES_MAX: u64 = 64 << 10;
/// The longest name of a master key, as in AWS KMS.
pub const NAME_BYTES_MAX: usize = 2048;
