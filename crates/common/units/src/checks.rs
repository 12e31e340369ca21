//! How much a state machine checks of itself after each step.
//!
//! What takes constant time it checks always. Its whole structure it checks in its own crate's tests, and on a thread that asks
//! for it, as the simulator's do. Neither changes what it decides.

use std::cell::Cell;

thread_local! {
    static ARE_THOROUGH: Cell<bool> = const { Cell::new(false) };
}

/// From now on, on this thread.
pub fn set_thorough(are_thorough: bool) {
    ARE_THOROUGH.set(are_thorough);
}

/// Whether this thread has asked for checks of whole structures.
#[inline]
pub fn are_thorough() -> bool {
    ARE_THOROUGH.get()
}
