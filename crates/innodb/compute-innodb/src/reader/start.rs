//! What a reader reads from the volume before its server starts.

use std::io;

use compute::database::ReaderStart;
use innodb_messages::PAGES_MAX;
use innodb_page::PAGE_BYTES;

use super::follower::Follower;
use crate::binlog::Splitter;
use crate::binlog_state::{self, BinlogState};
use crate::local::Local;
use crate::pages;

/// A follower for the log after the reader's position, which may lie within an event group.
pub async fn follower_at(start: &ReaderStart<'_>, local: &Local) -> io::Result<Follower> {
    let page = pages::read(&start.source, binlog_state::FILE.fork().page(0), 1).await;
    let state = BinlogState::decode(page.map_err(io::Error::other)?[0].bytes()).ok_or(io::ErrorKind::InvalidData)?;
    let mut splitter = Splitter::default();
    if let Some(binlog) = state.binlog {
        // The server's recovery reads this file anyway.
        let mut file = local.open(binlog, &start.source).await?;
        let mut bytes = vec![0; PAGES_MAX as usize * PAGE_BYTES];
        while let count @ 1.. = file.read(&mut bytes)? {
            splitter.push(&bytes[..count]).map_err(io::Error::other)?;
            tokio::task::yield_now().await;
        }
    }
    Ok(Follower::new(state, splitter))
}
