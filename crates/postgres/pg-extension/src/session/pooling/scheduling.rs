//! The guests of a party take turns of one transaction each, in the order in which they have spoken.

use std::cell::Cell;
use std::io;

use pg_session::{Outlook, Session};
use pgrx::pg_sys;
use wire_format::handover::TimeSlice;

use super::party::{self, Party};
use super::{loan, sharing, watch};

thread_local! {
    /// The last change of guests had to make settings or statements anew.
    static WAS_COSTLY: Cell<bool> = const { Cell::new(false) };
    /// How many transactions of the guest at hand had ended when its turn last began.
    static TRANSACTIONS_BEFORE: Cell<u32> = const { Cell::new(0) };
}

/// Reads between two transactions of a guest that can move. `None`: its turn has ended, and the next one has begun.
pub(super) fn read(into: &mut [u8]) -> Option<io::Result<usize>> {
    if is_over() {
        next(loan::outlook() != Some(Outlook::Idle));
        return None;
    }
    let read = loan::with(|loan| loan.slate.read(into)).unwrap_or(Ok(0));
    let is_silent = read
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
    if !(is_silent && loan::is_between_transactions() || loan::has_left()) {
        return Some(read);
    }
    next(false);
    // A party that ends with a goodbye leaves the backend to the endpoint's next client.
    (loan::has_left() && !sharing::change_client()).then_some(Ok(0))
}

/// Where changes are costly, a turn is as long as that of a client that is recalled.
fn is_over() -> bool {
    let count = loan::with(|loan| loan.transactions_count).unwrap_or(0);
    if count == TRANSACTIONS_BEFORE.replace(count) {
        return false;
    }
    !WAS_COSTLY.get() || party::with(Party::begin_turn).is_some() && sharing::is_turn_over(TimeSlice::Usual)
}

/// Waits until a guest has spoken, and makes it the one at hand; or until the party ends. `has_more`: the one at hand needs no word for
/// its next turn.
fn next(has_more: bool) {
    let has_left = loan::has_left();
    if has_left {
        loan::close();
    }
    party::with(|party| {
        party.end_turn(has_more);
        if !sharing::keeps_kin() {
            party.end();
        } else if has_left {
            party.note_goodbye();
        }
    });
    while let Some(time_left) = party::with(|party| party.time_left()) {
        let Some((wait_set, left)) = time_left else {
            party::with(Party::end);
            return;
        };
        if let Some(guest) = party::with(Party::next_in_line).flatten() {
            return begin(guest);
        }
        wait_set.wait(Some(left));
        watch::look();
    }
}

fn begin(guest: usize) {
    TRANSACTIONS_BEFORE.set(0);
    if party::with(|party| party.is_at_hand(guest)) == Some(true) {
        loan::with(|loan| {
            loan.transactions_count = 0;
            loan.slate.board().expect_input();
        });
        party::with(Party::begin_turn);
        return;
    }
    let socket = loan::with(|loan| loan.slate.board().socket()).unwrap_or(pg_sys::PGINVALID_SOCKET);
    let next = party::with(|party| party.take_board(guest, socket).ok()).flatten();
    let Some((next, journal)) = next.and_then(|next| Some((next, sharing::settle()?))) else {
        party::with(Party::end);
        return;
    };
    let previous = Session::read(&journal).expect("a session has written it");
    let is_costly = sharing::change(&previous, |last| {
        let taken = party::with(|party| {
            sharing::take_up(next, party.change_to(guest, last), false)?;
            party.begin_turn();
            Ok(())
        });
        taken.expect("no signal ends a party between two turns")
    });
    WAS_COSTLY.set(is_costly);
}
