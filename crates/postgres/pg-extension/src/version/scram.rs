//! PostgreSQL's state during and after a SCRAM exchange.
//!
//! Source: auth-scram.c (`scram_state`, `parse_scram_secret`, `scram_exchange`).

use std::ffi::{CStr, c_char, c_int};

use crate::binding::pg_sys;

/// A key of SCRAM-SHA-256.
pub type Key = [u8; 32];

/// The beginning of `scram_state`.
#[repr(C)]
pub struct State {
    stage: c_int,
    user: *const c_char,
    pub port: *const pg_sys::Port,
    has_channel_binding: bool,
    #[cfg(since_16)]
    hash_type_and_key_length: [c_int; 2],
    pub iterations: c_int,
    pub salt: *const c_char,
    #[cfg(since_18)]
    client_key: Key,
    pub stored_and_server_key: [Key; 2],
}

/// The iteration count, the salt, and the stored key and server key of a verifier.
///
/// # Safety
/// The salt must not outlive the current memory context.
pub unsafe fn parse<'a>(verifier: &CStr) -> Option<(c_int, &'a CStr, [Key; 2])> {
    let (mut iterations, mut salt, mut stored, mut server) = (0, std::ptr::null_mut(), Key::default(), Key::default());
    // SAFETY: each pointer has room for its result.
    unsafe {
        pg_sys::parse_scram_secret(
            verifier.as_ptr(),
            &raw mut iterations,
            #[cfg(since_16)]
            &mut 0,
            #[cfg(since_16)]
            &mut 0,
            &raw mut salt,
            stored.as_mut_ptr(),
            server.as_mut_ptr(),
        )
        .then(|| (iterations, CStr::from_ptr(salt), [stored, server]))
    }
}

/// The client key and server key of the login, which 18 keeps for the option `use_scram_passthrough` of foreign servers.
pub fn passthrough_keys() -> Option<[Key; 2]> {
    #[cfg(since_18)]
    // SAFETY: this process's own `Port`, if it has one.
    if let Some(port) = unsafe { pg_sys::MyProcPort.as_ref() }.filter(|port| port.has_scram_keys) {
        return Some([port.scram_ClientKey, port.scram_ServerKey]);
    }
    None
}

/// Replaces the [`passthrough_keys`].
#[cfg_attr(not(since_18), expect(unused_variables))]
pub fn set_passthrough_keys(keys: Option<[Key; 2]>) {
    #[cfg(since_18)]
    // SAFETY: this process's own `Port`, if it has one.
    if let Some(port) = unsafe { pg_sys::MyProcPort.as_mut() } {
        port.has_scram_keys = keys.is_some();
        [port.scram_ClientKey, port.scram_ServerKey] = keys.unwrap_or_default();
    }
}
