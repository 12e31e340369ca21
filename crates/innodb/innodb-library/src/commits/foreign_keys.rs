//! The tables that foreign keys connect. InnoDB reads and changes them on each other's behalf, without a lock of their handlers.
//!
//! They are looked up in the background when an early release first needs them. Until then, every table counts as one of them.

use std::sync::Mutex;
use std::time::Duration;

use early_release::Tables;

use crate::instance::locked;
use crate::server::server;
use crate::{calls, maintenance, threads};

/// The least time between two lookups.
const PAUSE: Duration = Duration::from_secs(1);

struct State {
    linked: Option<Tables>,
    /// How often the tables may have changed.
    changes_count: u64,
    is_looking_up: bool,
}

static STATE: Mutex<State> = Mutex::new(State {
    linked: None,
    changes_count: 0,
    is_looking_up: false,
});

/// The number of a table in a set of [`Tables`], from its database's name and its own.
pub fn number_of([database, table]: [&[u8]; 2]) -> u64 {
    let parts = [database, b"\0", table];
    parts.into_iter().fold(0, crc32c::crc32c_append).into()
}

/// A statement may have added or renamed such a table, and still suspends early release.
pub(super) fn forget() {
    let mut state = locked(&STATE);
    (state.linked, state.changes_count) = (None, state.changes_count + 1);
}

/// Runs `body` with a set that includes all of them. A statement that changes them cannot end its suspension meanwhile.
pub(super) fn with_linked_tables<R>(body: impl FnOnce(&Tables) -> R) -> R {
    let mut state = locked(&STATE);
    if state.linked.is_none() && !state.is_looking_up {
        let changes_count = state.changes_count;
        state.is_looking_up = threads::without_signals(move || refresh(changes_count)).is_ok();
    }
    body(state.linked.as_ref().unwrap_or(&Tables::ALL))
}

fn refresh(changes_count: u64) {
    match server().linked_tables() {
        Ok(linked) => {
            let mut state = locked(&STATE);
            state.linked = (state.changes_count == changes_count).then_some(linked);
        }
        Err(error) if maintenance::is_open() => {
            calls::complain(format_args!("the foreign keys were not read: {error}"))
        }
        Err(_) => {}
    }
    std::thread::sleep(PAUSE);
    locked(&STATE).is_looking_up = false;
}
