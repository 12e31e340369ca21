//! Whole pages of `pg_xact`, which PostgreSQL itself only offers one transaction at a time (PostgreSQL 15, `slru.c`).
//!
//! A page that no buffer holds is current in its file. A concurrent write of that file changes no status that was final before.
//! Nothing here evicts a buffer, and a truncated file raises no SQL error.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use pg_scan::page::Page;
use units::PAGE_BYTES;

use crate::binding::pg_sys::SlruPageStatus::{SLRU_PAGE_VALID, SLRU_PAGE_WRITE_IN_PROGRESS};
use crate::binding::pg_sys::{self, SlruSharedData};
use crate::version::slru;

const SLRU_PAGES_PER_SEGMENT: u32 = 32;

thread_local! {
    static BUFFERS: *const SlruSharedData = find_buffers();
}

pub fn read(number: u32) -> io::Result<Page> {
    if let Some(page) = buffered(number) {
        return Ok(page);
    }
    let mut page = [0; PAGE_BYTES];
    let offset = u64::from(number % SLRU_PAGES_PER_SEGMENT) * PAGE_BYTES as u64;
    File::open(format!("pg_xact/{:04X}", number / SLRU_PAGES_PER_SEGMENT))?.read_exact_at(&mut page, offset)?;
    Ok(page)
}

/// The search of `SimpleLruReadPage_ReadOnly`.
fn buffered(number: u32) -> Option<Page> {
    // SAFETY: these fields never change after the server's start, and each array has `num_slots` elements. The elements and the
    // valid pages change only under the exclusive lock.
    unsafe {
        let buffers = &*BUFFERS.with(|buffers| *buffers);
        let (mut slots, lock) = slru::bank(buffers, number);
        pg_sys::LWLockAcquire(lock, pg_sys::LWLockMode::LW_SHARED);
        let slot = slots.find(|&slot| {
            matches!(
                *buffers.page_status.add(slot),
                SLRU_PAGE_VALID | SLRU_PAGE_WRITE_IN_PROGRESS
            ) && *buffers.page_number.add(slot) as u32 == number
        });
        let page = slot.map(|slot| *(*buffers.page_buffer.add(slot)).cast::<Page>());
        pg_sys::LWLockRelease(lock);
        page
    }
}

fn find_buffers() -> *const SlruSharedData {
    let mut is_found = false;
    // SAFETY: looks up the shared memory that `CLOGShmemInit` has created with this name and size.
    let buffers = unsafe {
        pg_sys::ShmemInitStruct(
            slru::TRANSACTION_STATUS.as_ptr(),
            pg_sys::CLOGShmemSize(),
            &raw mut is_found,
        )
    };
    assert!(is_found, "the postmaster creates the buffers of pg_xact");
    buffers.cast()
}
