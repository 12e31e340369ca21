//! InnoDB's pages come from the volume, and go nowhere. Those that a reader writes go to its instance process.

use std::os::fd::BorrowedFd;

use innodb_library::pages::{self, block_at};
use innodb_log::page::{self, PAGE_BYTES};
use innodb_messages::{Question, Role};
use rustix::io::{Errno, Result};

use crate::accounting::StorageRead;
use crate::instance::Instance;
use crate::setup::setup;
use crate::{calls, log};

/// Reads whole pages.
pub(crate) fn read(instance: &Instance, tablespace: (BorrowedFd<'_>, u32), offset: u64, into: &mut [u8]) -> Result<()> {
    let (pages, []) = into.as_chunks_mut::<PAGE_BYTES>() else {
        return Err(Errno::INVAL);
    };
    let statement = StorageRead::begin(pages.len() as u64);
    pages::read(instance, tablespace, block_at(offset)?, pages, statement.is_none())?;
    pages.iter_mut().for_each(page::seal);
    Ok(())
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
        if setup().role == Role::Reader
            && let Err(errno) = instance.ask(Question::Write { space, block, page }, |_| Some(()))
        {
            calls::end(format_args!("a changed page cannot be kept on the local disk: {errno}"));
        }
        pages::note_write(space, block);
    }
    match setup().compares {
        true => instance.ask(Question::Write { space, block, page }, |_| Some(())),
        false => Ok(()),
    }
}
