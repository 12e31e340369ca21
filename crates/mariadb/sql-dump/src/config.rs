//! The limits of reading a dump.

/// The largest `max_allowed_packet`.
pub const STATEMENT_BYTES_MAX: usize = 1 << 30;
/// The tokens of a statement that changes no rows.
pub(crate) const TOKENS_MAX: usize = 1 << 20;
/// The longest argument of `DELIMITER`, as in the client.
pub(crate) const DELIMITER_BYTES_MAX: usize = 15;
/// The distinct findings of a report. Later ones are only counted.
pub(crate) const FINDINGS_MAX: usize = 1000;
/// The length of a name or a clause in a report.
pub(crate) const EXCERPT_BYTES_MAX: usize = 200;
/// The variables whose values are followed, and the length of a name or a value.
pub(crate) const VARIABLES_MAX: usize = 256;
pub(crate) const VARIABLE_BYTES_MAX: usize = 1024;
