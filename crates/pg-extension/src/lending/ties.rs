//! What a session holds that no other backend could give it.

use std::ffi::CStr;
use std::sync::OnceLock;

use pgrx::pg_sys::{self, Datum, FunctionCallInfo, Oid, PGFunction};
use slate::Tie;

use super::{contexts, loan};
use crate::builtin_functions::{self, Function};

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

static STOCK: OnceLock<[PGFunction; LOCKING.len()]> = OnceLock::new();

pub(super) fn install() {
    STOCK.get_or_init(|| builtin_functions::replace(LOCKING));
}

/// An error of PostgreSQL's function passes over this frame as it was raised.
unsafe extern "C-unwind" fn lock<const AT: usize>(call: FunctionCallInfo) -> Datum {
    loan::with(|loan| loan.slate.set_tie(Tie::Lock, true));
    let stock = STOCK.get().and_then(|stock| stock[AT]).expect("it was replaced");
    // SAFETY: PostgreSQL's own function, with its own arguments.
    unsafe { stock(call) }
}

/// Outside of a transaction, where any lock is the session's.
pub(super) fn holds_a_lock() -> bool {
    // SAFETY: this process's own lists. PostgreSQL looks without a lock whether they are empty, too (`LockReleaseAll`, lock.c).
    unsafe {
        (*pg_sys::MyProc)
            .myProcLocks
            .iter()
            .any(|list| !std::ptr::eq(list.next, list))
    }
}

/// At a commit or outside of a transaction, where only cursors `WITH HOLD` are left.
pub(super) fn has_cursor() -> bool {
    // `ThereAreNoReadyPortals` would leave its scan open whenever it finds one.
    let mut portals = contexts::lasting().filter(|context| contexts::is(context.name, c"TopPortalContext"));
    portals.any(|all| {
        contexts::children(std::ptr::from_ref(all).cast_mut()).any(|one| contexts::is(one.name, c"PortalHoldContext"))
    })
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
