//! Serves the volume's WAL to the writer's logical decoders, whose local files have only recent WAL.
//!
//! Invariants:
//! - Only durable WAL is sent, and each record names the one before it.
//! - A server gets no WAL page from before its start, unless a slot that it has taken over needs it.

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use compute::log::{LogCursor, LogReader, Stretch};
use compute::pages::PageSource;
use compute::task::Task;
use pg_slots::ERROR_FRAME;
use pg_slots::config::SENDERS_MAX;
use pg_wal::WAL_PAGE_BYTES;
use server_user::impersonate;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;
use units::Lsn;

use crate::chain::Chain;
use crate::last_page::{LastPage, LogFacts};

/// How long the storage nodes or the decoder may take for one step. A slower decoder connects again.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const FRAME_BYTES_MAX: usize = 256 << 10;

/// Answers until the task is dropped. `oldest` is the lowest position that a slot of this server can need.
pub(crate) fn serve(path: &Path, source: Rc<PageSource>, facts: LogFacts, oldest: Lsn) -> io::Result<Task> {
    let listener = impersonate(|| local_requests::listen(path))?;
    let answer = move |stream| answer(stream, source.clone(), facts, oldest);
    // A decoder closes its connection when it has reached the local WAL.
    let log_end = |error| tracing::debug!(%error, "stored_wal.end");
    Ok(Task::spawn(local_requests::serve(
        listener,
        SENDERS_MAX,
        answer,
        log_end,
    )))
}

async fn answer(mut stream: UnixStream, source: Rc<PageSource>, facts: LogFacts, oldest: Lsn) -> io::Result<()> {
    let (page, durable) = (timeout(STEP_TIMEOUT, stream.read_u64_le()).await??, source.durable());
    let is_permitted =
        page.is_multiple_of(WAL_PAGE_BYTES) && page < durable.raw() && oldest.raw() < page + WAL_PAGE_BYTES;
    let Some(mut log) = LogReader::of_writer(&source, STEP_TIMEOUT).filter(|_| is_permitted) else {
        return refuse(stream, "no replication slot retains it").await;
    };
    let (mut cursor, mut pages) = (LogCursor::new(Lsn::from_raw(page), durable), Pages::new(facts, page));
    loop {
        let laid = match cursor.next(&mut log).await {
            Ok(Some(stretch)) => pages.lay(stretch, durable),
            Ok(None) => return Ok(()),
            Err(error) => Err(error.to_string()),
        };
        match laid {
            Ok(bytes) => send(&mut stream, 0, &bytes).await?,
            Err(why) => return refuse(stream, &why).await,
        }
    }
}

async fn refuse(mut stream: UnixStream, why: &str) -> io::Result<()> {
    tracing::warn!(why, "stored_wal.read");
    send(&mut stream, ERROR_FRAME, why.as_bytes()).await
}

async fn send(stream: &mut UnixStream, flags: u32, bytes: &[u8]) -> io::Result<()> {
    for frame in bytes.chunks(FRAME_BYTES_MAX) {
        timeout(STEP_TIMEOUT, stream.write_u32_le(flags | frame.len() as u32)).await??;
        timeout(STEP_TIMEOUT, stream.write_all(frame)).await??;
    }
    Ok(())
}

/// Turns the records that end above a page's beginning into the WAL from that page on.
struct Pages {
    facts: LogFacts,
    chain: Chain,
    /// Where the next bytes belong.
    next: u64,
    waiting: Stretch,
}

impl Pages {
    fn new(facts: LogFacts, page: u64) -> Pages {
        Pages {
            facts,
            chain: Chain::new(facts),
            next: page,
            waiting: Stretch::default(),
        }
    }

    fn lay(&mut self, mut stretch: Stretch, durable: Lsn) -> Result<Vec<u8>, String> {
        stretch.records.retain(|end, _| self.next < end.raw());
        self.waiting.records.append(&mut stretch.records);
        self.waiting.page_flags.append(&mut stretch.page_flags);
        // Only the next record tells where a switch of WAL files begins.
        if self.waiting.records.len() < 2 && stretch.end < durable {
            return Ok(Vec::new());
        }
        let Stretch {
            records, page_flags, ..
        } = std::mem::take(&mut self.waiting);
        let Some((start, mut bytes)) = self
            .chain
            .lay(&records, &page_flags)
            .map_err(|error| error.to_string())?
        else {
            return Ok(Vec::new());
        };
        match start.raw().saturating_sub(self.next) {
            0 => drop(bytes.drain(..(self.next - start.raw()) as usize)),
            // The page's header precedes the record, and so may WAL from before the volume was created.
            1..WAL_PAGE_BYTES => bytes = [LastPage::new(start, self.facts).unknown(), bytes].concat(),
            _ => return Err(format!("the volume's WAL begins at {start}")),
        }
        self.next += bytes.len() as u64;
        Ok(bytes)
    }
}
