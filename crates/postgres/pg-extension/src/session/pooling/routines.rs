//! Watches the functions that a session calls, for what they may leave in caches and libraries.
//!
//! The planner evaluates an immutable function through the executor, which reports it to `object_access_hook`. It asks
//! `needs_fmgr_hook` before it inlines a SQL function, and so does the lookup of a trigger, a type's input or a `DO` block's handler.
//!
//! Source: clauses.c (`evaluate_function`, `inline_function`), execExpr.c (`ExecInitFunc`), fmgr.c of PostgreSQL 15.

use std::ffi::CStr;
use std::sync::OnceLock;

use super::caches::{self, Exposure};
use super::{attachment, effects, libraries};
use crate::binding::pg_sys::SysCacheIdentifier::{LANGOID, PROCOID};
use crate::binding::pg_sys::{self, Datum, FormData_pg_proc, FunctionCallInfo, Oid, PGFunction};
use crate::server::builtin_functions::{self, Function};
use crate::server::{c_string, catalog};

/// `ClanguageId`, `SQLlanguageId` and `Anum_pg_language_lanplcallfoid` (pg_language_d.h).
const C_LANGUAGE: Oid = Oid::from_u32(13);
const SQL_LANGUAGE: Oid = Oid::from_u32(14);
const HANDLER_COLUMN: u32 = 6;

/// These turn a literal such as `'today'` into a constant when a statement is analysed.
const TIME_INPUTS: [(&CStr, Function); 5] = [
    (c"date_in", read_time::<0>),
    (c"time_in", read_time::<1>),
    (c"timetz_in", read_time::<2>),
    (c"timestamp_in", read_time::<3>),
    (c"timestamptz_in", read_time::<4>),
];
const RELATIVE_TIMES: [&[u8]; 4] = [b"now", b"today", b"tomorrow", b"yesterday"];

static STOCK_TIME_INPUTS: OnceLock<[PGFunction; TIME_INPUTS.len()]> = OnceLock::new();

/// Runs in the postmaster.
pub(super) fn install() {
    STOCK_TIME_INPUTS.get_or_init(|| builtin_functions::replace(TIME_INPUTS));
}

/// An error of the function that this one wraps passes over its frame as it was raised.
unsafe extern "C-unwind" fn read_time<const AT: usize>(call: FunctionCallInfo) -> Datum {
    let stock = STOCK_TIME_INPUTS
        .get()
        .and_then(|stock| stock[AT])
        .expect("it was replaced");
    // SAFETY: PostgreSQL's call of a strict input function, whose first argument is a C string.
    unsafe {
        if caches::exposure() == Exposure::None {
            let text = CStr::from_ptr((*(*call).args.as_ptr()).value.cast_mut_ptr()).to_bytes();
            let mut words = text.split(|byte| !byte.is_ascii_alphabetic());
            if words.any(|word| RELATIVE_TIMES.iter().any(|time| word.eq_ignore_ascii_case(time))) {
                caches::expose(Exposure::Environment);
            }
        }
        stock(call)
    }
}

/// Notes that the session calls or looks up this function. Only a hook may call this, because it needs a transaction.
#[inline]
pub fn note_function_use(function: Oid) {
    if function.to_u32() < pg_sys::FirstNormalObjectId {
        effects::note_built_in(function);
    } else if attachment::with(|_| ()).is_some() {
        note_user_function(function);
    }
}

#[inline(never)]
fn note_user_function(function: Oid) {
    // SAFETY: both hooks are called in a transaction. The cache has such rows.
    let Some(row) = (unsafe { catalog::row::<FormData_pg_proc>(PROCOID, function.into()) }) else {
        return;
    };
    // The library of a C function is either known to be safe, or pins the session. `isn_weak` is contrib's one immutable switch.
    let is_pure_c = row.prolang == C_LANGUAGE && c_string::text(row.proname.data.as_ptr()) != "isn_weak";
    let may_be_folded = row.provolatile as u8 == pg_sys::PROVOLATILE_IMMUTABLE && !is_pure_c;
    if may_be_folded || row.prolang == SQL_LANGUAGE {
        caches::expose(Exposure::Function);
    }
    let is_volatile = row.provolatile as u8 == pg_sys::PROVOLATILE_VOLATILE;
    if (is_volatile || libraries::awaits_use())
        && let Some(path) = library_of(&row)
    {
        let path = String::from_utf8_lossy(&path);
        if libraries::awaits_use() {
            libraries::note_use(&path);
        }
        if is_volatile {
            effects::note_volatile_function(&path);
        }
    }
}

/// The path of the library that has the function, or the handler of its language.
fn library_of(function: &FormData_pg_proc) -> Option<Vec<u8>> {
    // SAFETY: in a transaction; the columns are an OID and a text.
    unsafe {
        let in_c = match function.prolang {
            C_LANGUAGE => function.oid,
            language => catalog::column(LANGOID, language.into(), HANDLER_COLUMN)?,
        };
        catalog::column(PROCOID, in_c.into(), pg_sys::Anum_pg_proc_probin)
    }
}
