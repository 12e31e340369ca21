//! The limits of the Data API.

use std::time::Duration;

/// The running requests and open transactions of one API process.
pub(crate) const SESSIONS_MAX: usize = 64;
/// The text of a statement.
pub(crate) const SQL_BYTES_MAX: usize = 64 << 10;
/// The executions in one batch.
pub(crate) const PARAMETER_SETS_MAX: usize = 10_000;
/// A result, in which each value counts as its length plus 32 bytes.
pub(crate) const RESULT_BYTES_MAX: usize = 1 << 20;
/// The same with `formatRecordsAs`, which needs less memory for each value.
pub(crate) const FORMATTED_BYTES_MAX: usize = 4 << 20;
/// How long a request waits for its statements.
pub(crate) const STATEMENT_TIMEOUT: Duration = Duration::from_secs(45);
/// A transaction is rolled back after this time without a request.
pub(crate) const TRANSACTION_IDLE_TIMEOUT: Duration = Duration::from_secs(180);
/// A transaction is rolled back at this age.
pub(crate) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub(crate) const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
