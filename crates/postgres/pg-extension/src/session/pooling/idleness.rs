//! An attached session's part in a pause: its backend publishes when it is idle, and obeys a hold before it reads again.

use std::sync::atomic::{AtomicBool, Ordering};

use pg_session::{Change, Outlook, PinReason, Topic};

use super::attachment::{self, IS_WATCHED};
use super::sharing;
use crate::binding::pg_sys;
use crate::session::pause::{self, State};

/// The backend has published another state than [`State::Busy`].
static IS_WAITING: AtomicBool = AtomicBool::new(false);

/// The client has sent nothing, and PostgreSQL is about to wait for it.
pub(super) fn before_wait() {
    let state = state();
    if state != State::Busy {
        IS_WAITING.store(true, Ordering::Relaxed);
        pause::publish(state);
    }
}

/// PostgreSQL is about to read from the client. During a hold, a request stays in the socket for the next server.
pub(super) fn before_read() {
    if !IS_WAITING.load(Ordering::Relaxed) {
        return;
    }
    IS_WAITING.store(false, Ordering::Relaxed);
    pause::publish(State::Busy);
    if pause::is_held() {
        obey_hold();
    }
}

#[cold]
#[inline(never)]
fn obey_hold() {
    while pause::is_held() && state() == State::Idle {
        // Unlike a failover, a pause keeps the values of `currval` and `lastval`.
        pause::publish(sharing::settle().map_or(State::Pinned(PinReason::Size), |_| State::Held));
        // SAFETY: what PostgreSQL does when its wait for the client is interrupted (`secure_read`, be-secure.c).
        pause::wait_while_held(|| unsafe { pg_sys::ProcessClientReadInterrupt(true) });
        pause::publish(State::Busy);
        if !pause::is_held() {
            attachment::with(|attachment| attachment.shared_state.note(Change::Clear(Topic::Sequences)));
            return;
        }
    }
}

fn state() -> State {
    let state = attachment::with(|attachment| {
        let conversation = attachment.shared_state.conversation();
        match conversation.is_between_transactions().then(|| conversation.outlook()) {
            None | Some(Outlook::Over | Outlook::Waiting { .. }) => State::Busy,
            Some(Outlook::Pinned { pin, .. }) => State::Pinned(pin),
            Some(Outlook::Idle) if !IS_WATCHED.load(Ordering::Relaxed) => State::Unkept,
            Some(Outlook::Idle) if !conversation.can_detach() => State::Preloaded,
            Some(Outlook::Idle) => State::Idle,
        }
    });
    state.unwrap_or(State::Busy)
}
