//! Reads pages from the volume, and drops those that InnoDB writes, unless its log may not describe them or it is a reader.
//!
//! MySQL creates a file before it logs that, and only the first page says which tablespace it is. So the volume gets the file with that page.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::c_int;
use std::os::fd::IntoRawFd;
use std::sync::Mutex;

use innodb_library::accounting::StorageRead;
use innodb_library::contents::{borrowed, resize, resize_locally};
use innodb_library::handles::Handle;
use innodb_library::instance::{Instance, locked};
use innodb_library::pages::{self, block_at};
use innodb_library::{calls, growth, setup};
use innodb_messages::{Change, Question, Role};
use innodb_page::bytes::{HEADER_END, SPACE, space};
use innodb_page::{PAGE_BYTES, Page};
use mysql_log::page::seal;
use rustix::fs::{MemfdFlags, fstat, ftruncate, memfd_create};
use rustix::io::{Errno, Result, pwrite};

use crate::thd::refuse;
use crate::{index_builds, validation};

const PAGE: u64 = PAGE_BYTES as u64;
/// On a tablespace's first page.
const FLAGS: usize = HEADER_END + 16;
/// The size of compressed pages, and encryption.
const UNSUPPORTED_FLAGS: u32 = 0b1111 << 1 | 1 << 13;
/// The system tablespace, the undo tablespaces and that of the dictionary have other numbers.
const TABLE_SPACES: std::ops::Range<u32> = 1..0xff00_0000;

thread_local! {
    static IS_GROWTH_REFUSED: Cell<bool> = const { Cell::new(false) };
}

/// The paths of the new files, by their descriptors.
static NEW: Mutex<BTreeMap<c_int, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// Returns how many bytes were read.
pub(crate) fn read(instance: &Instance, (handle, space): (c_int, u32), offset: u64, into: &mut [u8]) -> Result<usize> {
    let read = |first, pages: &mut [Page]| {
        let statement = StorageRead::begin(pages.len() as u64);
        pages::read(instance, (borrowed(handle), space), first, pages, statement.is_none())?;
        for page in pages {
            seal(page);
            index_builds::note_page(page);
        }
        Ok(())
    };
    if let (Ok(block), ([page], [])) = (block_at(offset), into.as_chunks_mut()) {
        return read(block, std::slice::from_mut(page)).map(|()| PAGE_BYTES);
    }
    // InnoDB also reads headers, and more than a short file has.
    let rest = fstat(borrowed(handle))?.st_size.cast_unsigned().saturating_sub(offset);
    let (skipped, count) = ((offset % PAGE) as usize, rest.min(into.len() as u64) as usize);
    let mut pages = vec![[0; PAGE_BYTES]; (skipped + count).div_ceil(PAGE_BYTES)];
    let needed_count = if validation::needs_one_page() {
        pages.len().min(1)
    } else {
        pages.len()
    };
    read(block_at(offset - skipped as u64)?, &mut pages[..needed_count])?;
    into[..count].copy_from_slice(&pages.as_flattened()[skipped..][..count]);
    Ok(count)
}

/// InnoDB has synced the log of these pages before.
pub(crate) fn write(instance: &Instance, (handle, space): (c_int, u32), offset: u64, bytes: &[u8]) -> Result<()> {
    let (pages @ [first, ..], []) = bytes.as_chunks::<PAGE_BYTES>() else {
        return Err(Errno::INVAL);
    };
    // It writes zeros to make a file longer.
    if *first == [0; PAGE_BYTES] {
        if IS_GROWTH_REFUSED.take() {
            return Err(Errno::NOSPC);
        }
        resize(instance, handle, |now| {
            now.max((offset + bytes.len() as u64).cast_signed())
        })?;
    }
    for (page, block) in pages.iter().zip(block_at(offset)?..=u32::MAX) {
        if setup::role() == Some(Role::Reader) {
            keep(instance, space, block, page);
        } else if index_builds::may_be_unlogged(page) {
            pages::send_image(instance, space, Change::Image { space, block, page });
        }
        index_builds::note_page(page);
        pages::note_write(space, block);
    }
    Ok(())
}

/// Gives a reader's page to its instance process.
fn keep(instance: &Instance, space: u32, block: u32, page: &[u8]) {
    if let Err(errno) = instance.ask(Question::Write { space, block, page }, |_| Some(())) {
        calls::end(format_args!("a changed page cannot be kept on the local disk: {errno}"));
    }
}

/// Whether this thread's allocation up to this length fails. The zeros that InnoDB writes instead then fail, too.
pub(crate) fn refuses_growth(space: u32, length: i64) -> bool {
    IS_GROWTH_REFUSED.set(TABLE_SPACES.contains(&space) && growth::is_refused(length));
    IS_GROWTH_REFUSED.get()
}

/// InnoDB has created this file.
pub(crate) fn note_new(handle: c_int, path: &[u8]) {
    locked(&NEW).insert(handle, path.to_vec());
}

/// A write to such a file.
pub(crate) fn write_new(instance: &Instance, handle: c_int, offset: u64, bytes: &[u8]) -> Result<()> {
    let length = resize_locally(handle, |now| now.max((offset + bytes.len() as u64).cast_signed()))?;
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(());
    }
    let flags = bytes
        .get(FLAGS..)
        .and_then(<[u8]>::first_chunk)
        .map(|flags| u32::from_be_bytes(*flags));
    let is_usual =
        offset == 0 && bytes.len() == PAGE_BYTES && flags.is_some_and(|flags| flags & UNSUPPORTED_FLAGS == 0);
    let Some(space) = space(bytes).filter(|_| is_usual) else {
        refuse("compressed or encrypted tablespaces; the volume compresses all pages, and can encrypt them");
        return Err(Errno::PERM);
    };
    let path = locked(&NEW).remove(&handle).ok_or(Errno::BADF)?;
    let change = Change::TablespaceMade {
        handle: handle.cast_unsigned(),
        length,
        path: &path,
        first_page: bytes,
    };
    pages::send_image(instance, space, change);
    if setup::role() == Some(Role::Reader) {
        keep(instance, space, 0, bytes);
    }
    Handle::Tablespace(space).note(handle)
}

/// A file in memory with the number of a tablespace where its first page has it. Each start reads that from every file, with a stream.
pub(crate) fn identifying_file(space: u32) -> Result<c_int> {
    let file = memfd_create(c"tablespace", MemfdFlags::CLOEXEC)?;
    pwrite(&file, &[space.to_be_bytes(); 2].concat(), SPACE as u64)?;
    ftruncate(&file, PAGE)?;
    Ok(file.into_raw_fd())
}
