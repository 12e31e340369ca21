//! Pages for a server that must not be told that one cannot be had: it would mark its table as damaged, and log that.

use compute::pages::{PageSource, ReadPagesError};
use units::PageKey;
use wire_format::SentPage;

/// The durable version of `count` pages, however long no storage node answers. An error: a copy says that it cannot make one.
pub async fn read(source: &PageSource, first: PageKey, count: u32) -> Result<Vec<SentPage>, ReadPagesError> {
    let needed = source.durable();
    loop {
        match source.read(first, count, needed).await {
            Err(error @ ReadPagesError::Unreachable { .. }) => {
                tracing::warn!(%error, "pages.read: the server is still waiting")
            }
            // The shipper hears the same, and ends the writer epoch.
            Err(ReadPagesError::Fenced { .. }) => std::future::pending().await,
            read => return read.inspect_err(|error| tracing::error!(%error, "pages.read")),
        }
    }
}
