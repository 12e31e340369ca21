//! Scans that a storage node runs for a database server. The node sees their context and their answers as opaque bytes.

use bytes::Bytes;
use units::EngineId;

/// Why a scan's context was refused. The server then reads the pages itself.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the scan cannot run: {0}")]
pub struct ScanError(pub String);

/// Evaluates queries on the pages of one engine.
pub trait Scanner: Send + Sync {
    /// The engine whose pages it reads.
    fn engine(&self) -> EngineId;

    /// Checks the parts of a scan's context, and starts one request.
    fn begin(&self, context: &[Bytes]) -> Result<Box<dyn PageScan>, ScanError>;
}

/// One request of a scan. Its memory is bounded, and so is the time for each page.
pub trait PageScan {
    /// Evaluates the next page. Blocks arrive in ascending order.
    fn evaluate(&mut self, block: u32, page: &[u8]);

    /// The answer, which accounts for every page exactly once.
    fn finish(self: Box<Self>) -> Bytes;
}
