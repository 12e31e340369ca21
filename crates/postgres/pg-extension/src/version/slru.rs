//! The buffers of `pg_xact`. From 17 on they are divided into banks, each with its own lock (slru.c).

use std::ffi::CStr;
use std::ops::Range;

use crate::binding::pg_sys::{LWLock, SlruSharedData};

/// Their name in the index of shared memory.
pub const TRANSACTION_STATUS: &CStr = if cfg!(since_17) { c"transaction" } else { c"Xact" };

/// The slots that may hold a page, and the lock that protects them.
#[cfg(not(since_17))]
pub fn bank(buffers: &SlruSharedData, _page: u32) -> (Range<usize>, *mut LWLock) {
    (0..buffers.num_slots as usize, buffers.ControlLock)
}

/// The slots that may hold a page, and the lock that protects them.
#[cfg(since_17)]
pub fn bank(buffers: &SlruSharedData, page: u32) -> (Range<usize>, *mut LWLock) {
    const SLRU_BANK_SIZE: usize = 16;
    let bank = page as usize % (buffers.num_slots as usize / SLRU_BANK_SIZE);
    let first = bank * SLRU_BANK_SIZE;
    (
        first..first + SLRU_BANK_SIZE,
        buffers.bank_locks.wrapping_add(bank).cast(),
    )
}
