//! No WAL record is decoded before it is durable.
//!
//! PostgreSQL decodes what is flushed locally, which a crash may lose. Changes, keepalives and exported snapshots all follow from
//! decoded records, in walsenders and in SQL functions.
//!
//! Source: decode.c (`LogicalDecodingProcessRecord`), walsender.c (`WalSndUpdateProgress`) of PostgreSQL 15.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use pg_wal::resource_manager;
use units::Lsn;

use crate::binding::pg_sys::{self, LogicalDecodingContext, RmgrData, XLogRecordBuffer};
use crate::binding::{guarded, pg_guard_ffi_boundary};
use crate::server::log_position;
use crate::server::wait_events::{DURABLE_WAL, ShownWait};

type Decode = unsafe extern "C-unwind" fn(*mut LogicalDecodingContext, *mut XLogRecordBuffer);

const MANAGERS_COUNT: usize = resource_manager::LOGICAL_MESSAGE as usize + 1;
/// A decoder polls, so that no commit has to wake it. Each pause is an eighth of the wait so far, within these.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

static STOCK: OnceLock<[Option<Decode>; MANAGERS_COUNT]> = OnceLock::new();

/// Runs in the postmaster.
pub fn install() {
    // SAFETY: PostgreSQL's own table, which is writable, and the postmaster has one thread.
    let table = unsafe { &mut *(&raw mut pg_sys::RmgrTable).cast::<[RmgrData; MANAGERS_COUNT]>() };
    STOCK.get_or_init(|| table.each_mut().map(|manager| manager.rm_decode.replace(decode)));
}

/// Waits until all WAL so far is durable, and with it every change of a slot.
pub fn await_all() {
    let end = log_position::inserted();
    log_position::flush(end);
    wait(end, || {});
}

/// An error of PostgreSQL passes over this frame, so nothing here has a destructor.
unsafe extern "C-unwind" fn decode(context: *mut LogicalDecodingContext, buffer: *mut XLogRecordBuffer) {
    // SAFETY: PostgreSQL passes its context, and the record at which its reader stands.
    unsafe {
        guarded(|| wait(Lsn::from_raw((*buffer).endptr), || keep_alive(context)));
        let header = &(*(*(*buffer).record).record).header;
        match STOCK.get().and_then(|stock| stock[usize::from(header.xl_rmid)]) {
            Some(stock) => stock(context, buffer),
            None => guarded(|| pg_sys::ReorderBufferProcessXid((*context).reorder, header.xl_xid, (*buffer).origptr)),
        }
    }
}

/// Lets a walsender exchange keepalives, as it does within a long transaction. They carry the end of the previous record.
///
/// # Safety
/// The context must be between two records.
unsafe fn keep_alive(context: *mut LogicalDecodingContext) {
    // SAFETY: see above. PostgreSQL sets the flag again before each callback, and without it ignores the position.
    unsafe {
        if let Some(update) = (*context).update_progress {
            (*context).end_xact = false;
            pg_guard_ffi_boundary(|| update(context, 0, pg_sys::InvalidTransactionId, false));
        }
    }
}

fn wait(end: Lsn, between_polls: impl Fn()) {
    let mut began = None;
    while log_position::durable() < end {
        pg_sys::check_for_interrupts();
        between_polls();
        let (_shown, waited) = (
            ShownWait::begin(DURABLE_WAL.number()),
            began.get_or_insert_with(Instant::now).elapsed(),
        );
        std::thread::sleep((waited / 8).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}
