//! What the backends of clients publish in shared memory, so that an idle server can pause. All zeros are the initial state.

use std::sync::atomic::{AtomicI32, AtomicU64};

/// The part that all backends share.
pub struct PauseState {
    /// The process that holds new requests, or zero.
    pub holder: AtomicI32,
    /// When a client was last served, in milliseconds of the monotonic clock.
    pub active_at_ms: AtomicU64,
}

/// A backend's state and its process ID. It changes with every transaction, so it has a cache line to itself.
#[repr(align(64))]
pub struct ClientState(pub AtomicU64);
