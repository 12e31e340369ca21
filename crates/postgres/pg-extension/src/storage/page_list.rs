//! Names of pages that one process writes down and others work off, each where the last one stopped.
//!
//! They are in PostgreSQL's dynamic shared memory, which goes with the last process that uses it.

use std::sync::atomic::{AtomicUsize, Ordering};

use units::PageKey;

use crate::binding::pg_sys;

/// What stands before the names.
struct Head {
    /// How many of them are done.
    done: AtomicUsize,
    count: usize,
    /// Whether the volume may be asked for them.
    is_of_volume: bool,
}

/// A list, as long as this process lives.
pub struct PageList {
    handle: pg_sys::dsm_handle,
    head: &'static Head,
    pages: &'static [PageKey],
}

impl PageList {
    /// Writes a list down; `None`: there is no room for one.
    pub fn new(pages: &[PageKey], is_of_volume: bool) -> Option<PageList> {
        let bytes = size_of::<Head>() + size_of_val(pages);
        // SAFETY: outside of a transaction a segment stays until the process ends. This one is new, aligned like any memory of the
        // system's, and has room for the head and all names, which are plain numbers; nobody else knows it yet.
        unsafe {
            let segment = pg_sys::dsm_create(bytes, pg_sys::DSM_CREATE_NULL_IF_MAXSEGMENTS as i32);
            if segment.is_null() {
                return None;
            }
            let head: *mut Head = pg_sys::dsm_segment_address(segment).cast();
            head.write(Head {
                done: AtomicUsize::new(0),
                count: pages.len(),
                is_of_volume,
            });
            head.add(1).cast::<PageKey>().copy_from(pages.as_ptr(), pages.len());
            Some(PageList::at(segment))
        }
    }

    /// The list that another process wrote down, if it still lives.
    pub fn open(handle: pg_sys::dsm_handle) -> Option<PageList> {
        // SAFETY: as in `new`, which wrote what is there before it gave the handle away.
        unsafe {
            let segment = pg_sys::dsm_attach(handle);
            (!segment.is_null()).then(|| PageList::at(segment))
        }
    }

    /// # Safety
    /// The segment must have a list, and stay.
    unsafe fn at(segment: *mut pg_sys::dsm_segment) -> PageList {
        // SAFETY: the caller says so. Only the number in the head changes, which is an atomic.
        unsafe {
            let head: *const Head = pg_sys::dsm_segment_address(segment).cast();
            PageList {
                handle: pg_sys::dsm_segment_handle(segment),
                head: &*head,
                pages: std::slice::from_raw_parts(head.add(1).cast(), (*head).count),
            }
        }
    }

    /// What another process opens it by.
    pub fn handle(&self) -> pg_sys::dsm_handle {
        self.handle
    }

    /// Whether the volume may be asked for the pages.
    pub fn is_of_volume(&self) -> bool {
        self.head.is_of_volume
    }

    /// What is still to be done.
    pub fn rest(&self) -> &'static [PageKey] {
        self.pages.get(self.head.done.load(Ordering::Acquire)..).unwrap_or(&[])
    }

    /// Notes that so many more are done. One process does that at a time.
    pub fn note_done(&self, count: usize) {
        self.head.done.fetch_add(count, Ordering::AcqRel);
    }

    /// Nobody does the rest.
    pub fn end(&self) {
        self.head.done.store(self.pages.len(), Ordering::Release);
    }
}
