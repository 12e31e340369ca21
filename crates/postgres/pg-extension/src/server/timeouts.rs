//! PostgreSQL's timeouts (timeout.h), without the guard of the binding: that is not for signal handlers, and none of these raises an
//! error for a timeout that is registered.

use std::ffi::c_int;

use crate::binding::pg_sys::TimeoutId;

pub const STARTUP: c_int = TimeoutId::STARTUP_PACKET_TIMEOUT as c_int;
/// It also limits an authentication.
pub const STATEMENT: c_int = TimeoutId::STATEMENT_TIMEOUT as c_int;
pub const IDLE_SESSION: c_int = TimeoutId::IDLE_SESSION_TIMEOUT as c_int;
/// Whichever is free.
pub const ANY: c_int = TimeoutId::USER_TIMEOUT as c_int;

unsafe extern "C-unwind" {
    /// In seconds.
    pub static AuthenticationTimeout: c_int;
    pub fn RegisterTimeout(timeout: c_int, handler: extern "C" fn()) -> c_int;
    pub fn enable_timeout_after(timeout: c_int, delay_ms: c_int);
    pub fn disable_timeout(timeout: c_int, keeps_indicator: bool);
    pub fn get_timeout_active(timeout: c_int) -> bool;
}
