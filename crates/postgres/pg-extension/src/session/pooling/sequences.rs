//! What `currval` and `lastval` know goes with a client that is given back, and the next client of the backend learns nothing of it.
//!
//! PostgreSQL has no way to put it into another backend. So that one keeps it beside its own, which is newer wherever there is any.
//!
//! Source: sequence.c (`SeqTableData`, `currval_oid`, `lastval`) of PostgreSQL 15.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use super::attachment;
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, Oid, PGFunction};
use crate::binding::{self, PgSqlErrorCode, guarded, pg_guard_ffi_boundary};
use crate::server::{builtin_functions, contexts, own_transaction};

/// PostgreSQL's `SeqTableData`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Entry {
    sequence: Oid,
    file: Oid,
    transaction: u32,
    has_last: bool,
    last: i64,
    cached: i64,
    /// Only `nextval` sets it. PostgreSQL leaves it uninitialised until then, so [`setval`] makes it 0.
    increment: i64,
}

/// What a session knew on its earlier backends.
#[derive(Clone, Default)]
pub(super) struct Known {
    values: BTreeMap<u32, i64>,
    /// The sequence of the last `nextval`; 0: none.
    last: u32,
}

impl Known {
    /// That sequence, then each with its value. Empty if it knows nothing.
    pub(super) fn encode(&self) -> Vec<u8> {
        let values = self
            .values
            .iter()
            .flat_map(|(sequence, value)| sequence.to_le_bytes().into_iter().chain(value.to_le_bytes()));
        self.last
            .to_le_bytes()
            .into_iter()
            .filter(|_| !self.values.is_empty())
            .chain(values)
            .collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> Known {
        let Some((last, values)) = bytes.split_first_chunk() else {
            return Known::default();
        };
        let value =
            |&[a, b, c, d, value @ ..]: &[u8; 12]| (u32::from_le_bytes([a, b, c, d]), i64::from_le_bytes(value));
        Known {
            values: values.as_chunks().0.iter().map(value).collect(),
            last: u32::from_le_bytes(*last),
        }
    }
}

unsafe extern "C" {
    fn ResetSequenceCaches();
}

static STOCK: OnceLock<[PGFunction; 4]> = OnceLock::new();

pub(super) fn install() {
    STOCK.get_or_init(|| {
        builtin_functions::replace([
            (c"currval_oid", currval),
            (c"lastval", lastval),
            (c"setval_oid", setval::<2>),
            (c"setval3_oid", setval::<3>),
        ])
    });
}

fn stock(at: usize) -> builtin_functions::Function {
    STOCK.get().and_then(|stock| stock[at]).expect("it was replaced")
}

fn table() -> Option<contexts::Table> {
    contexts::table_among(contexts::lasting_since_mark(), c"Sequence values")
}

fn entries() -> Vec<*mut Entry> {
    table().map(contexts::Table::entries).unwrap_or_default()
}

/// The sequences that have given this backend a value.
fn own() -> Vec<Entry> {
    // SAFETY: the table has such entries.
    let entries = entries().into_iter().map(|entry| unsafe { *entry });
    entries.filter(|entry| entry.has_last).collect()
}

/// The value that the session knew of a sequence, unless `is_newer` says so of one of this backend's. PostgreSQL's own function has
/// the error for a sequence that is gone, or not the role's to see.
fn known_before(sequence: impl FnOnce(&Known) -> u32, is_newer: impl Fn(&Entry) -> bool) -> Option<Datum> {
    let (sequence, value) = attachment::with(|attachment| {
        attachment
            .sequences
            .values
            .get_key_value(&sequence(&attachment.sequences))
            .map(|(id, value)| (*id, *value))
    })??;
    let (mut is_gone, rights) = (false, (pg_sys::ACL_SELECT | pg_sys::ACL_USAGE) as pg_sys::AclMode);
    // SAFETY: in a transaction.
    let verdict =
        unsafe { pg_sys::pg_class_aclcheck_ext(sequence.into(), pg_sys::GetUserId(), rights, &raw mut is_gone) };
    let own = own();
    // `setval` changes what `lastval` returns, but not which sequence it reads.
    let set = own.iter().find(|entry| entry.sequence.to_u32() == sequence);
    let value = set.map_or(value, |entry| entry.last);
    (verdict == pg_sys::AclResult::ACLCHECK_OK && !own.iter().any(is_newer)).then(|| value.into())
}

/// An error of PostgreSQL's function passes over this frame, and the next two, as it was raised.
unsafe extern "C-unwind" fn currval(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call, with one argument that is not null.
    unsafe {
        let sequence = (*(*call).args.as_ptr()).value.value() as u32;
        let known = guarded(|| known_before(|_| sequence, |entry| entry.sequence.to_u32() == sequence));
        known.unwrap_or_else(|| stock(0)(call))
    }
}

unsafe extern "C-unwind" fn lastval(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call.
    unsafe {
        guarded(|| known_before(|known| known.last, |entry| entry.increment != 0)).unwrap_or_else(|| stock(1)(call))
    }
}

unsafe extern "C-unwind" fn setval<const AT: usize>(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call, whose first argument is the sequence. That is the key of the table's entries.
    unsafe {
        let sequence = (*(*call).args.as_ptr()).value.value() as u32;
        let entry = || guarded(|| table()?.find::<u32, Entry>(sequence));
        let had_value = entry().is_some_and(|entry| entry.has_last);
        let result = stock(AT)(call);
        if !had_value && let Some(entry) = entry() {
            entry.increment = 0;
        }
        result
    }
}

/// Between two transactions: the attachment knows all from now on, and PostgreSQL nothing.
pub(super) fn take_from_backend() {
    let own = own();
    let used: Vec<_> = own.iter().filter(|entry| entry.increment != 0).collect();
    let last = match used[..] {
        [] => None,
        [only] => Some(only.sequence.to_u32()),
        _ => {
            // Two sequences may have the same value, so `lastval` is made to return the sequence itself.
            for entry in entries() {
                // SAFETY: the table has such entries, and is deleted below.
                unsafe { (*entry).last = (*entry).sequence.to_u32().into() };
            }
            Some(last_value().unwrap_or(0) as u32)
        }
    };
    attachment::with(|attachment| {
        attachment
            .sequences
            .values
            .extend(own.iter().map(|entry| (entry.sequence.to_u32(), entry.last)));
        attachment.sequences.last = last.unwrap_or(attachment.sequences.last);
    });
    // SAFETY: as `DISCARD SEQUENCES`, which deletes the table's context.
    unsafe { ResetSequenceCaches() };
    contexts::mark();
}

/// What PostgreSQL's `lastval` tells a superuser: an identity column takes values that its role may not see.
fn last_value() -> Option<i64> {
    // SAFETY: in a transaction, whose abort would put the role back, too. The error that is caught comes before anything is locked;
    // any error resets the counts that hold interrupts off.
    own_transaction::run(|| unsafe {
        let (mut role, mut context) = (Oid::INVALID, 0);
        let holdoffs = (pg_sys::InterruptHoldoffCount, pg_sys::QueryCancelHoldoffCount);
        pg_sys::GetUserIdAndSecContext(&raw mut role, &raw mut context);
        pg_sys::SetUserIdAndSecContext(Oid::from_u32(pg_sys::BOOTSTRAP_SUPERUSERID), context);
        let stock = stock(1);
        let value = match binding::catch(|| pg_guard_ffi_boundary(|| stock(std::ptr::null_mut()))) {
            Ok(value) => Some(value.value() as i64),
            Err(error) if error.has_code(PgSqlErrorCode::ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE) => None,
            Err(error) => error.raise(),
        };
        pg_sys::SetUserIdAndSecContext(role, context);
        (pg_sys::InterruptHoldoffCount, pg_sys::QueryCancelHoldoffCount) = holdoffs;
        value
    })
}
