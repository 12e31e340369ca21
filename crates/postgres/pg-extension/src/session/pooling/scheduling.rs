//! The members of a multiplexed group get time slices of one transaction each, in the order in which they have spoken.

use std::cell::Cell;
use std::io;

use pg_session::{Outlook, Session};
use wire_format::handover::TimeSlice;

use super::multiplexing::{self, MultiplexedGroup};
use super::{attachment, sharing, watch};
use crate::binding::pg_sys;

thread_local! {
    /// The last change of members had to make settings or statements anew.
    static WAS_COSTLY: Cell<bool> = const { Cell::new(false) };
    /// How many transactions of the member at hand had ended when its time slice last began.
    static TRANSACTIONS_BEFORE: Cell<u32> = const { Cell::new(0) };
}

/// Reads between two transactions of a member that can move. `None`: its time slice has ended, and the next one has begun.
#[inline(never)]
pub(super) fn read(into: &mut [u8]) -> Option<io::Result<usize>> {
    if is_over() {
        next(attachment::outlook() != Some(Outlook::Idle));
        return None;
    }
    let read = attachment::with(|attachment| attachment.shared_state.read(into)).unwrap_or(Ok(0));
    let is_silent = read
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
    if !(is_silent && attachment::is_between_transactions() || attachment::has_left()) {
        return Some(read);
    }
    next(false);
    // A group that ends with a goodbye leaves the backend to the endpoint's next client.
    (attachment::has_left() && !sharing::change_client()).then_some(Ok(0))
}

/// Where changes are costly, a time slice is as long as that of a client that is recalled.
fn is_over() -> bool {
    let count = attachment::with(|attachment| attachment.transactions_count).unwrap_or(0);
    if count == TRANSACTIONS_BEFORE.replace(count) {
        return false;
    }
    !WAS_COSTLY.get()
        || multiplexing::with(MultiplexedGroup::begin_time_slice).is_some()
            && sharing::is_time_slice_over(TimeSlice::Usual)
}

/// Waits until a member has spoken, and makes it the one at hand; or until the group ends. `has_more`: the one at hand needs no word for
/// its next time slice.
fn next(has_more: bool) {
    let has_left = attachment::has_left();
    if has_left {
        attachment::close();
    }
    multiplexing::with(|group| {
        group.end_time_slice(has_more);
        if !sharing::keeps_fingerprint() {
            group.end();
        } else if has_left {
            group.note_goodbye();
        }
    });
    while let Some(time_left) = multiplexing::with(|group| group.time_left()) {
        let Some((wait_set, left)) = time_left else {
            multiplexing::with(MultiplexedGroup::end);
            return;
        };
        if let Some(member) = multiplexing::with(MultiplexedGroup::next_in_line).flatten() {
            return begin(member);
        }
        wait_set.wait(Some(left));
        watch::look();
    }
}

fn begin(member: usize) {
    TRANSACTIONS_BEFORE.set(0);
    if multiplexing::with(|group| group.is_at_hand(member)) == Some(true) {
        attachment::with(|attachment| {
            attachment.transactions_count = 0;
            attachment.shared_state.channel().expect_input();
        });
        multiplexing::with(MultiplexedGroup::begin_time_slice);
        return;
    }
    let socket =
        attachment::with(|attachment| attachment.shared_state.channel().socket()).unwrap_or(pg_sys::PGINVALID_SOCKET);
    let next = multiplexing::with(|group| group.take_channel(member, socket).ok()).flatten();
    let Some((next, journal)) = next.and_then(|next| Some((next, sharing::settle()?))) else {
        multiplexing::with(MultiplexedGroup::end);
        return;
    };
    let previous = Session::read(&journal).expect("a session has written it");
    let is_costly = sharing::change(&previous, |last| {
        let taken = multiplexing::with(|group| {
            sharing::take_up(next, group.change_to(member, last), false)?;
            group.begin_time_slice();
            Ok(())
        });
        taken.expect("no signal ends a group between two time slices")
    });
    WAS_COSTLY.set(is_costly);
}
