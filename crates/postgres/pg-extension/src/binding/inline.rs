//! Macros and inline functions of PostgreSQL's headers that are the same in all versions. The server has no symbols for them.

#![allow(nonstandard_style)]

use std::ffi::c_char;

use super::pg_sys::{self, BlockNumber, Buffer, HeapTuple, MemoryContext, Node, NodeTag, Oid, TransactionId};

pub const InvalidOid: Oid = Oid::INVALID;
pub const InvalidBlockNumber: BlockNumber = BlockNumber::MAX;
pub const InvalidTransactionId: TransactionId = TransactionId::INVALID;

/// Acts on a request to cancel or to terminate, unless interrupts are held.
#[inline]
pub fn check_for_interrupts() {
    // SAFETY: signal handlers set the flag. PostgreSQL decides whether the interrupt may be processed now.
    unsafe {
        if (&raw const pg_sys::InterruptPending).read_volatile() != 0 {
            pg_sys::ProcessInterrupts();
        }
    }
}

/// `IsA` (nodes.h), which is false for null.
///
/// # Safety
/// `node` must be a node or null.
pub unsafe fn is_a(node: *mut Node, tag: NodeTag) -> bool {
    // SAFETY: see above.
    unsafe { node.as_ref() }.is_some_and(|node| node.type_ == tag)
}

/// # Safety
/// The context must exist for as long as it is the current one.
pub unsafe fn MemoryContextSwitchTo(context: MemoryContext) -> MemoryContext {
    // SAFETY: a plain variable of this process.
    unsafe { (&raw mut pg_sys::CurrentMemoryContext).replace(context) }
}

/// The first column of a tuple.
///
/// # Safety
/// `tuple` must be valid.
pub unsafe fn GETSTRUCT(tuple: HeapTuple) -> *mut c_char {
    // SAFETY: the header contains its own length.
    unsafe { (*tuple).t_data.byte_add((*(*tuple).t_data).t_hoff.into()).cast() }
}

/// # Safety
/// The buffer must be valid.
pub unsafe fn BufferGetPage(buffer: Buffer) -> *mut c_char {
    let index = buffer.unsigned_abs() as usize - 1;
    // SAFETY: shared buffers count up from 1, and local ones down from -1.
    unsafe {
        match buffer {
            1.. => pg_sys::BufferBlocks.add(index * pg_sys::BLCKSZ as usize),
            _ => (*pg_sys::LocalBufferBlockPointers.add(index)).cast(),
        }
    }
}

pub fn ItemPointerSet(pointer: &mut pg_sys::ItemPointerData, block: BlockNumber, item: u16) {
    pointer.ip_blkid.bi_hi = (block >> 16) as u16;
    pointer.ip_blkid.bi_lo = block as u16;
    pointer.ip_posid = item;
}
