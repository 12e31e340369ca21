//! The limits of the messages between a database server and the model gateway.

/// The rows that a server passes to the model gateway in one batch.
pub const BATCH_ROWS_MAX: usize = 10_000;
/// The rows of a batch for a Bedrock function, whose results are large.
pub const BEDROCK_BATCH_ROWS_MAX: usize = 1_000;
/// The rows of a query's first batch, which is small so that the first results and errors come early.
pub const FIRST_BATCH_ROWS: usize = 100;
/// The size of a batch's inputs at which a server adds no further row.
pub const BATCH_BYTES_MAX: usize = 4 << 20;
/// The size of one message between a server and the model gateway.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// The size of all results of one batch.
pub const RESULTS_BYTES_MAX: usize = 256 << 20;
