//! The logins with which the instance process asks the library whether the server can pause. Each is the beginning of a user name.
//!
//! The library answers before the login completes, with rows of one column: the milliseconds since it has last served a client, and
//! then each obstacle.

/// Only asks.
pub const OBSERVE_LOGIN: &str = "borealis_pause_observe";
/// If there is no obstacle, this also holds new requests until the session ends.
pub const HOLD_LOGIN: &str = "borealis_pause_hold";
