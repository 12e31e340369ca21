//! PostgreSQL's timeouts (timeout.h), without the guard of the binding: that is not for signal handlers, and none of these raises an
//! error for a timeout that is registered.

use std::ffi::c_int;

/// `STARTUP_PACKET_TIMEOUT`.
pub const STARTUP: c_int = 0;
/// `STATEMENT_TIMEOUT`, which also limits an authentication.
pub const STATEMENT: c_int = 3;
/// `IDLE_SESSION_TIMEOUT`.
pub const IDLE_SESSION: c_int = 8;
/// `USER_TIMEOUT`: whichever is free.
pub const ANY: c_int = 12;

unsafe extern "C-unwind" {
    /// In seconds.
    pub static AuthenticationTimeout: c_int;
    pub fn RegisterTimeout(timeout: c_int, handler: extern "C" fn()) -> c_int;
    pub fn enable_timeout_after(timeout: c_int, delay_ms: c_int);
    pub fn disable_timeout(timeout: c_int, keeps_indicator: bool);
    pub fn get_timeout_active(timeout: c_int) -> bool;
}
