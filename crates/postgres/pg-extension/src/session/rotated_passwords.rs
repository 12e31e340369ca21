//! Accepts a role's pending and previous passwords during a rotation and its grace period.
//!
//! A rotation keeps the role's salt and iteration count, so a client's SCRAM proof can be checked against each of its verifiers. When
//! PostgreSQL rejects a proof, it gets the same message again with the keys of another verifier. It still checks the nonce, the channel
//! binding, the proof and the expiry itself.
//!
//! Invariant: `ALTER ROLE ... PASSWORD` chooses a new salt, with which no proof matches an earlier verifier.
//!
//! Source: auth-scram.c (`scram_exchange`), sasl.h, crypt.c (`get_role_password`) of PostgreSQL 15.

use std::ffi::{CStr, CString, c_char, c_int};
use std::ptr::null;
use std::sync::OnceLock;

use pg_settings::roles::{pending_password_holder, previous_password_holders};

use crate::binding::{guarded, pg_guard_ffi_boundary, pg_sys};
use crate::server::memory_access;
use crate::version::scram::{self, Key, State};

/// `PG_SASL_EXCHANGE_FAILURE`.
const FAILURE: c_int = 2;

type Exchange = unsafe extern "C-unwind" fn(
    *mut State,
    *const c_char,
    c_int,
    *mut *mut c_char,
    *mut c_int,
    *mut *const c_char,
) -> c_int;

/// The beginning of `pg_be_sasl_mech`.
#[repr(C)]
struct Mechanism {
    get_mechanisms_and_init: [usize; 2],
    exchange: Exchange,
}

unsafe extern "C-unwind" {
    static mut pg_be_scram_mech: Mechanism;
}

static STOCK: OnceLock<Exchange> = OnceLock::new();

/// Wraps the SCRAM mechanism. Runs in the postmaster.
pub fn install() {
    let mechanism = &raw mut pg_be_scram_mech;
    memory_access::make_writable(mechanism.cast(), size_of::<Mechanism>(), true);
    // SAFETY: the table is writable now, and the postmaster has one thread.
    STOCK.get_or_init(|| unsafe { std::mem::replace(&mut (*mechanism).exchange, exchange) });
    memory_access::make_writable(mechanism.cast(), size_of::<Mechanism>(), false);
}

/// This frame has no destructor, so the error for a malformed message passes over it as PostgreSQL raised it.
unsafe extern "C-unwind" fn exchange(
    state: *mut State,
    input: *const c_char,
    input_bytes: c_int,
    output: *mut *mut c_char,
    output_bytes: *mut c_int,
    log_detail: *mut *const c_char,
) -> c_int {
    let stock = *STOCK.get().expect("set when the mechanism was wrapped");
    // SAFETY: the arguments are PostgreSQL's own, and the login's transaction has begun. A rejected proof leaves the state at its stage.
    unsafe {
        let attempt = || stock(state, input, input_bytes, output, output_bytes, log_detail);
        match attempt() {
            FAILURE => guarded(|| {
                let mut outcomes = other_keys(&*state).into_iter().map(|keys| {
                    (*state).stored_and_server_key = keys;
                    pg_guard_ffi_boundary(attempt)
                });
                outcomes.find(|outcome| *outcome != FAILURE).unwrap_or(FAILURE)
            }),
            outcome => outcome,
        }
    }
}

/// A concurrent rotation copies a verifier to its next place before it overwrites the last one. The places are read in the same order,
/// so no verifier is missed.
///
/// # Safety
/// The state must be PostgreSQL's, and a transaction must have begun.
unsafe fn other_keys(state: &State) -> Vec<[Key; 2]> {
    // SAFETY: see above. The port has a user name by now.
    unsafe {
        assert_eq!(
            state.port,
            pg_sys::MyProcPort.cast_const(),
            "scram_state has another layout"
        );
        let user = CStr::from_ptr((*state.port).user_name);
        let role = pg_sys::get_role_oid(user.as_ptr(), true).to_u32();
        let name = |holder: String| CString::new(holder).expect("the name has no zero byte");
        let holders = [name(pending_password_holder(role)), user.to_owned()].into_iter();
        let holders = holders.chain(previous_password_holders(role).map(name));
        holders.filter_map(|holder| keys_of(&holder, state)).collect()
    }
}

/// The keys of a role's password, unless it has expired or has another salt.
///
/// # Safety
/// As for [`other_keys`].
unsafe fn keys_of(holder: &CStr, state: &State) -> Option<[Key; 2]> {
    // SAFETY: see above. PostgreSQL allocates the verifier and its salt in the transaction's memory.
    unsafe {
        pg_sys::AcceptInvalidationMessages();
        let verifier = pg_sys::get_role_password(holder.as_ptr(), &mut null());
        let (iterations, salt, keys) = scram::parse((!verifier.is_null()).then(|| CStr::from_ptr(verifier))?)?;
        ((iterations, salt) == (state.iterations, CStr::from_ptr(state.salt))).then_some(keys)
    }
}
