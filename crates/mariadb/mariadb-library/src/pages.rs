//! InnoDB's pages come from the volume, and go nowhere.
//!
//! InnoDB writes a page only when its log is durable, and reads it only after it has written it. So the volume's durable version is
//! always the one that it expects.

use std::sync::atomic::{AtomicBool, Ordering};

use innodb_log::page::{self, PAGE_BYTES};
use mariadb_messages::{Answer, PAGES_MAX, Question};
use rustix::io::{Errno, Result};

use crate::accounting::StorageRead;
use crate::instance::Instance;
use crate::{calls, log};

/// Whether InnoDB's reads come through the library.
pub(crate) static WAS_READ: AtomicBool = AtomicBool::new(false);

fn block_at(offset: u64) -> Result<u32> {
    let block = u32::try_from(offset / PAGE_BYTES as u64).ok();
    block
        .filter(|_| offset.is_multiple_of(PAGE_BYTES as u64))
        .ok_or(Errno::INVAL)
}

/// Reads whole pages.
pub(crate) fn read(instance: &Instance, space: u32, offset: u64, into: &mut [u8]) -> Result<()> {
    WAS_READ.store(true, Ordering::Relaxed);
    let (pages, []) = into.as_chunks_mut::<PAGE_BYTES>() else {
        return Err(Errno::INVAL);
    };
    let mut block = block_at(offset)?;
    let _waiting = StorageRead::begin(pages.len() as u64);
    for run in pages.chunks_mut(PAGES_MAX as usize) {
        let (count, into) = (run.len() as u32, run.as_flattened_mut());
        instance.ask(Question::Read { space, block, count }, |answer| match answer {
            Answer::Pages(pages) => (pages.len() == into.len()).then(|| into.copy_from_slice(pages)),
            _ => None,
        })?;
        run.iter_mut().for_each(page::seal);
        block += count;
    }
    Ok(())
}

/// Takes a write. A page that is newer than the log shows that log has come around the library.
pub(crate) fn discard(instance: &Instance, space: u32, offset: u64, page: &[u8]) -> Result<()> {
    let (block, lsn, end) = (block_at(offset)?, page::lsn(page).unwrap_or(0), log::end());
    if end < lsn {
        calls::end(format_args!(
            "page {block} of tablespace {space} is as of LSN {lsn}, but the log that the library saw ends at {end}"
        ));
    }
    match instance.setup.compares {
        true => instance.ask(Question::Compare { space, block, page }, |_| Some(())),
        false => Ok(()),
    }
}
