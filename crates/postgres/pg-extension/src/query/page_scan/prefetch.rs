//! Loads the next page into the CPU's cache while the current one is evaluated. Otherwise a scan mostly waits for memory.

use pg_scan::page::ITEMS_MAX;
use units::{PAGE_BYTES, PageKey};

use crate::binding::pg_sys::{Buffer, PageHeaderData};
use crate::memory::buffers;

const LINE_BYTES: usize = 64;
/// Of a wide row, most queries read only the beginning.
const TUPLE_BYTES_MAX: usize = 256;
/// Enough for the line pointers of most pages.
const HEAD_BYTES: usize = 256;

/// Fetches the tuples of a page if it is in this buffer, and the line pointers of the buffer after that.
#[inline]
pub fn tuples(buffer: Buffer, key: PageKey) {
    let Some(page) = buffers::address_if_in(buffer, key) else {
        return;
    };
    let fetch = |offset: usize| fetch_line(page.wrapping_add(offset));
    (PAGE_BYTES..PAGE_BYTES + HEAD_BYTES)
        .step_by(LINE_BYTES)
        .for_each(fetch);
    let header = page.cast::<PageHeaderData>();
    // SAFETY: these are aligned numbers within a shared buffer. It is not pinned, but a wrong value only wastes a fetch.
    unsafe {
        let pointers = (&raw const (*header).pd_linp).cast::<u32>();
        let lower = usize::from((&raw const (*header).pd_lower).read_volatile());
        for item in 0..(lower.saturating_sub(size_of::<PageHeaderData>()) / size_of::<u32>()).min(ITEMS_MAX) {
            let pointer = pointers.add(item).read_volatile() as usize;
            let (mut offset, length) = (pointer % PAGE_BYTES, pointer >> 17);
            let end = offset + length.min(TUPLE_BYTES_MAX);
            while offset < end {
                fetch(offset);
                offset += LINE_BYTES;
            }
        }
    }
}

#[inline]
fn fetch_line(_address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch changes nothing, and cannot fault.
    unsafe {
        std::arch::x86_64::_mm_prefetch(_address.cast(), std::arch::x86_64::_MM_HINT_T1)
    };
}
