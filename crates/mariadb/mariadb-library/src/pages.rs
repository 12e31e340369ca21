//! InnoDB's pages come from the volume, and go nowhere. Those that a reader writes go to its instance process.
//!
//! The write of a page returns only when its log is durable, and InnoDB reads it only after it has written it. So the volume's durable
//! version is always the one that it expects.

use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use innodb_log::page::{self, PAGE_BYTES, Page};
use mariadb_messages::read_ahead::ReadAhead;
use mariadb_messages::{Answer, Question, Role};
use rustix::io::{Errno, Result};

use crate::accounting::StorageRead;
use crate::instance::{Instance, locked};
use crate::{calls, log};

/// Whether InnoDB's reads come through the library.
pub(crate) static WAS_READ: AtomicBool = AtomicBool::new(false);
static READ_AHEAD: LazyLock<Mutex<ReadAhead<RunBuffer>>> = LazyLock::new(Mutex::default);

/// The pages of a run. Other threads wait while the first one fetches them.
type RunBuffer = Arc<OnceLock<Result<Vec<u8>>>>;

fn block_at(offset: u64) -> Result<u32> {
    let block = u32::try_from(offset / PAGE_BYTES as u64).ok();
    block
        .filter(|_| offset.is_multiple_of(PAGE_BYTES as u64))
        .ok_or(Errno::INVAL)
}

/// Reads whole pages.
pub(crate) fn read(
    instance: &Instance,
    (file, space): (BorrowedFd<'_>, u32),
    offset: u64,
    into: &mut [u8],
) -> Result<()> {
    WAS_READ.store(true, Ordering::Relaxed);
    let (pages, []) = into.as_chunks_mut::<PAGE_BYTES>() else {
        return Err(Errno::INVAL);
    };
    let statement = StorageRead::begin(pages.len() as u64);
    for (page, block) in pages.iter_mut().zip(block_at(offset)?..=u32::MAX) {
        let run = locked(&READ_AHEAD).read(space, block, statement.is_none());
        if run
            .and_then(|run| copy_from_run(instance, (file, space), run, block, page))
            .is_none()
        {
            fetch(instance, space, block, 1, |bytes| page.copy_from_slice(bytes))?;
        }
        page::seal(page);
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
    instance.ask(Question::Read { space, block, count }, |answer| match answer {
        Answer::Pages(pages) if pages.len() == count as usize * PAGE_BYTES => Some(take(pages)),
        _ => None,
    })
}

/// Drops the pages that were read ahead from a tablespace that InnoDB has truncated.
pub(crate) fn note_truncation(space: u32) {
    locked(&READ_AHEAD).note_truncation(space);
}

/// Takes a write. A page that is newer than the log shows that log has come around the library.
pub(crate) fn write(instance: &Instance, space: u32, offset: u64, page: &[u8]) -> Result<()> {
    let (block, lsn, end) = (block_at(offset)?, page::lsn(page).unwrap_or(0), log::end());
    if end < lsn {
        calls::end(format_args!(
            "page {block} of tablespace {space} is as of LSN {lsn}, but the log that the library saw ends at {end}"
        ));
    }
    log::wait_for(instance, lsn);
    for (page, block) in page.chunks(PAGE_BYTES).zip(block..=u32::MAX) {
        if instance.setup.role == Role::Reader
            && let Err(errno) = instance.ask(Question::Write { space, block, page }, |_| Some(()))
        {
            calls::end(format_args!("a changed page cannot be kept on the local disk: {errno}"));
        }
        locked(&READ_AHEAD).note_write(space, block);
    }
    match instance.setup.compares {
        true => instance.ask(Question::Write { space, block, page }, |_| Some(())),
        false => Ok(()),
    }
}
