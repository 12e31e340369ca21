//! What a session holds that no other backend could give it.

use std::ffi::CStr;
use std::sync::OnceLock;

use pg_session::PinReason;

use super::attachment;
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, Oid, PGFunction};
use crate::server::builtin_functions::{self, Function};
use crate::server::{contexts, process};

/// The functions that take an advisory lock for the session.
const LOCKING: [(&CStr, Function); 8] = [
    (c"pg_advisory_lock_int8", lock::<0>),
    (c"pg_advisory_lock_int4", lock::<1>),
    (c"pg_advisory_lock_shared_int8", lock::<2>),
    (c"pg_advisory_lock_shared_int4", lock::<3>),
    (c"pg_try_advisory_lock_int8", lock::<4>),
    (c"pg_try_advisory_lock_int4", lock::<5>),
    (c"pg_try_advisory_lock_shared_int8", lock::<6>),
    (c"pg_try_advisory_lock_shared_int4", lock::<7>),
];
/// `pg_depend`, and its index by what is depended on.
const DEPENDENCIES: Oid = Oid::from_u32(2608);
const DEPENDENCIES_BY_REFERENCE: Oid = Oid::from_u32(2674);
/// Its columns `refclassid` and `refobjid`.
const REFERENCE_COLUMNS: [i16; 2] = [4, 5];

/// PostgreSQL's `PortalHashEnt` (portalmem.c).
#[repr(C)]
struct PortalEntry {
    name: pg_sys::NameData,
    portal: pg_sys::Portal,
}

static STOCK: OnceLock<[PGFunction; LOCKING.len()]> = OnceLock::new();

pub(super) fn install() {
    STOCK.get_or_init(|| builtin_functions::replace(LOCKING));
}

/// An error of PostgreSQL's function passes over this frame as it was raised.
unsafe extern "C-unwind" fn lock<const AT: usize>(call: FunctionCallInfo) -> Datum {
    attachment::with(|attachment| attachment.shared_state.set_pin(PinReason::Lock, true));
    let stock = STOCK.get().and_then(|stock| stock[AT]).expect("it was replaced");
    // SAFETY: PostgreSQL's own function, with its own arguments.
    unsafe { stock(call) }
}

/// Outside of a transaction, where any lock is the session's.
pub(super) fn holds_a_lock() -> bool {
    // SAFETY: this process's own lists. PostgreSQL looks without a lock whether they are empty, too (`LockReleaseAll`, lock.c).
    // The head of a list has the two pointers of a `dlist_node` in every version.
    unsafe {
        (*pg_sys::MyProc)
            .myProcLocks
            .iter()
            .map(|list| std::ptr::from_ref(list).cast::<pg_sys::dlist_node>())
            .any(|head| !std::ptr::eq((*head).next, head))
    }
}

/// Whether the session has a cursor `WITH HOLD`. Other portals that store their rows, such as that of a `CALL`, end with their request.
pub(super) fn has_cursor() -> bool {
    // SAFETY: each entry has its portal.
    let is_held =
        |entry: *mut PortalEntry| unsafe { (*(*entry).portal).cursorOptions } as u32 & pg_sys::CURSOR_OPT_HOLD != 0;
    contexts::entries_of(c"Portal hash").into_iter().any(is_held)
}

/// Whether `pg_listening_channels()` has a row: only PostgreSQL knows which `LISTEN` and `UNLISTEN` were committed.
pub(super) fn is_listening() -> bool {
    // SAFETY: the first call of a set-returning function without arguments, as the executor makes it; it reads no catalog. All zeros
    // are valid for the three structures. Freeing the expression context ends the set, and frees its memory.
    unsafe {
        let mut function: pg_sys::FmgrInfo = std::mem::zeroed();
        pg_sys::fmgr_info(pg_sys::F_PG_LISTENING_CHANNELS.into(), &raw mut function);
        let mut set: pg_sys::ReturnSetInfo = std::mem::zeroed();
        (set.type_, set.econtext) = (pg_sys::NodeTag::T_ReturnSetInfo, pg_sys::CreateStandaloneExprContext());
        let mut call: pg_sys::FunctionCallInfoBaseData = std::mem::zeroed();
        (call.flinfo, call.resultinfo) = (&raw mut function, (&raw mut set).cast());
        let outer = std::ptr::replace(
            &raw mut pg_sys::CurrentMemoryContext,
            (*set.econtext).ecxt_per_tuple_memory,
        );
        pg_sys::pg_listening_channels(&raw mut call);
        pg_sys::CurrentMemoryContext = outer;
        pg_sys::FreeExprContext(set.econtext, true);
        set.isDone != pg_sys::ExprDoneCond::ExprEndResult
    }
}

/// Whether the session has set up a replication origin, or owns a temporary replication slot.
pub(super) fn has_replication_state() -> bool {
    // SAFETY: shared memory has so many slots. Only this process writes its own pid into one, or removes it, so no lock is needed.
    unsafe {
        let owns = |at: usize| {
            let slots = (&raw const (*pg_sys::ReplicationSlotCtl).replication_slots).cast::<pg_sys::ReplicationSlot>();
            (&raw const (*slots.add(at)).active_pid).read_volatile() == process::pid()
        };
        pg_sys::replorigin_session_origin != 0 || (0..pg_sys::max_replication_slots as usize).any(owns)
    }
}

/// The schema of the session's temporary objects, if it ever had one.
pub(super) fn temporary_schema() -> Option<Oid> {
    let (mut schema, mut toast_schema) = (Oid::INVALID, Oid::INVALID);
    // SAFETY: copies two variables of this process.
    unsafe { pg_sys::GetTempNamespaceState(&raw mut schema, &raw mut toast_schema) };
    Some(schema).filter(|schema| *schema != Oid::INVALID)
}

/// In a transaction.
pub(super) fn has_objects(schema: Oid) -> bool {
    let share = pg_sys::AccessShareLock as pg_sys::LOCKMODE;
    // SAFETY: a scan of the catalog by its index, which is ended. All zeros are a key that `ScanKeyInit` fills in.
    unsafe {
        let mut keys: [pg_sys::ScanKeyData; 2] = std::mem::zeroed();
        for ((key, column), value) in keys
            .iter_mut()
            .zip(REFERENCE_COLUMNS)
            .zip([pg_sys::NamespaceRelationId, schema])
        {
            pg_sys::ScanKeyInit(
                key,
                column,
                pg_sys::BTEqualStrategyNumber as u16,
                pg_sys::F_OIDEQ.into(),
                value.into(),
            );
        }
        let table = pg_sys::table_open(DEPENDENCIES, share);
        let scan = pg_sys::systable_beginscan(
            table,
            DEPENDENCIES_BY_REFERENCE,
            true,
            std::ptr::null_mut(),
            2,
            keys.as_mut_ptr(),
        );
        let has_one = !pg_sys::systable_getnext(scan).is_null();
        pg_sys::systable_endscan(scan);
        pg_sys::table_close(table, share);
        has_one
    }
}
