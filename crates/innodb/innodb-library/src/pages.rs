//! InnoDB's pages come from the volume.
//!
//! The write of a page returns only when its log is durable, and InnoDB reads it only after it has written it. So the volume's durable
//! version is always the one that it expects. The exception is a page that was sent as an image, for which a read waits.

use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use innodb_messages::read_ahead::ReadAhead;
use innodb_messages::{Answer, Change, PAGES_MAX, Question};
use innodb_page::{PAGE_BYTES, Page};
use rustix::io::{Errno, Result};

use crate::calls;
use crate::instance::{Instance, locked};

/// Whether InnoDB's reads come through the library.
static WAS_READ: AtomicBool = AtomicBool::new(false);
static READ_AHEAD: LazyLock<Mutex<ReadAhead<RunBuffer>>> = LazyLock::new(Mutex::default);
/// The number of changes up to the last image of the tablespaces whose numbers have this remainder.
static IMAGES: [AtomicU64; 64] = [const { AtomicU64::new(0) }; 64];

/// The pages of a run. Other threads wait while the first one fetches them.
type RunBuffer = Arc<OnceLock<Result<Vec<u8>>>>;

/// The page that begins at an offset.
pub fn block_at(offset: u64) -> Result<u32> {
    let block = u32::try_from(offset / PAGE_BYTES as u64).ok();
    block
        .filter(|_| offset.is_multiple_of(PAGE_BYTES as u64))
        .ok_or(Errno::INVAL)
}

/// Ends a server that has started without reading a page through the library.
pub fn require_a_read() {
    if !WAS_READ.load(Ordering::Relaxed) {
        calls::end("InnoDB has started without a call of the library: this server reaches its files in another way");
    }
}

/// Reads pages without their checksums. A read `is_background` if its thread runs no statement.
pub fn read(
    instance: &Instance,
    (file, space): (BorrowedFd<'_>, u32),
    first: u32,
    pages: &mut [Page],
    is_background: bool,
) -> Result<()> {
    WAS_READ.store(true, Ordering::Relaxed);
    if (2..=PAGES_MAX as usize).contains(&pages.len()) {
        return fetch(instance, space, first, pages.len() as u32, |bytes| {
            pages.as_flattened_mut().copy_from_slice(bytes)
        });
    }
    for (page, block) in pages.iter_mut().zip(first..=u32::MAX) {
        let run = locked(&READ_AHEAD).read(space, block, is_background);
        if run
            .and_then(|run| copy_from_run(instance, (file, space), run, block, page))
            .is_none()
        {
            fetch(instance, space, block, 1, |bytes| page.copy_from_slice(bytes))?;
        }
    }
    Ok(())
}

/// The result is `None` if the run cannot be read, which may be the fault of another page.
fn copy_from_run(
    instance: &Instance,
    (file, space): (BorrowedFd<'_>, u32),
    (run, buffer): (Range<u32>, RunBuffer),
    block: u32,
    into: &mut Page,
) -> Option<()> {
    let fetched = buffer.get_or_init(|| {
        let file_end = block_at(rustix::fs::fstat(file)?.st_size.cast_unsigned())?;
        let count = run.end.min(file_end).saturating_sub(run.start).max(1);
        fetch(instance, space, run.start, count, <[u8]>::to_vec)
    });
    let (pages, _) = fetched.as_ref().ok()?.as_chunks();
    *into = *pages.get((block - run.start) as usize)?;
    Some(())
}

fn fetch<T>(instance: &Instance, space: u32, block: u32, count: u32, take: impl FnOnce(&[u8]) -> T) -> Result<T> {
    instance.wait_for(last_image(space).load(Ordering::SeqCst));
    instance.ask(Question::Read { space, block, count }, |answer| match answer {
        Answer::Pages(pages) if pages.len() == count as usize * PAGE_BYTES => Some(take(pages)),
        _ => None,
    })
}

/// Drops the pages that were read ahead from a tablespace that InnoDB has truncated.
pub fn note_truncation(space: u32) {
    locked(&READ_AHEAD).note_truncation(space);
}

/// Drops the version of a page that was read ahead.
pub fn note_write(space: u32, block: u32) {
    locked(&READ_AHEAD).note_write(space, block);
}

/// Sends a change with pages of a tablespace. It does not wait until that is durable. [`note_write`] has to follow.
pub fn send_image(instance: &Instance, space: u32, change: Change<'_>) {
    let mut order = instance.order();
    match change {
        Change::TablespaceMade { .. } => order.tell_of_name(change),
        _ => order.tell(change),
    }
    last_image(space).store(instance.changes_count(), Ordering::SeqCst);
}

fn last_image(space: u32) -> &'static AtomicU64 {
    &IMAGES[space as usize % IMAGES.len()]
}
