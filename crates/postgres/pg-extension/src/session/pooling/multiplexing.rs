//! The backend's side of a party: clients that it has at once, each on a slate of its own, and of which one is at hand.
//!
//! A guest that speaks waits for the one at hand. So a signal ends the party amid a turn that is not short (`turn_timer`): the guest
//! at hand stays, and the endpoint finds other backends for the rest.
//!
//! Invariant: once the party has ended, the backend touches no slate and no socket but those of the guest at hand.

use std::cell::UnsafeCell;
use std::collections::VecDeque;
use std::ffi::c_int;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use pgrx::pg_sys;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::Errno;
use rustix::net::SendFlags;
use wire_format::handover::{GUEST_LEFT, PARTED, Parting};

use super::board::{Place, SharedBoard};
use super::turn_timer;
use super::wait_set::WaitSet;
use crate::endpoint::with_number;

/// After so long the endpoint gives the backends out anew, and takes the slates' memory back from guests that have fallen silent.
const TERM: Duration = Duration::from_secs(1);

struct Guest {
    /// `None` once it has left, or the party has ended.
    socket: Option<OwnedFd>,
    /// From its first turn on, while it is not at hand.
    board: Option<SharedBoard>,
    has_had_turn: bool,
    is_in_line: bool,
}

/// See the module.
pub(super) struct Party {
    /// In the order of their slates.
    guests: Vec<Guest>,
    first_slate: Place,
    at_hand: usize,
    /// Those that have spoken, or have just come.
    line: VecDeque<usize>,
    epoll: OwnedFd,
    wait_set: Rc<WaitSet>,
    /// The connection to the endpoint, which stays open while there is a party.
    endpoint: c_int,
    ends_at: Instant,
    has_ended: bool,
}

struct OfProcess(UnsafeCell<Option<Party>>);

// SAFETY: PostgreSQL calls the library on one thread only, and `IS_BORROWED` keeps the signal's handler out.
unsafe impl Sync for OfProcess {}

static PARTY: OfProcess = OfProcess(UnsafeCell::new(None));
static IS_BORROWED: AtomicBool = AtomicBool::new(false);
/// Whether there is one, which may have ended by the signal just now.
static IS_THERE: AtomicBool = AtomicBool::new(false);

fn borrowed<R>(step: impl FnOnce(&mut Option<Party>) -> R) -> Option<R> {
    if IS_BORROWED.swap(true, SeqCst) {
        return None;
    }
    // SAFETY: nobody else has it.
    let result = step(unsafe { &mut *PARTY.0.get() });
    IS_BORROWED.store(false, SeqCst);
    Some(result)
}

/// `None` if there is no party, or no more. No signal ends it during the step.
#[inline]
pub(super) fn with<R>(step: impl FnOnce(&mut Party) -> R) -> Option<R> {
    let open = |party: &mut Option<Party>| {
        party.take_if(|party| party.has_ended);
        party.as_mut().map(step)
    };
    IS_THERE.load(SeqCst).then(|| borrowed(open))??
}

/// With the client of this socket and slate, which is at hand. A party for which the kernel has no means ends at once.
pub(super) fn begin(socket: OwnedFd, first_slate: Place, endpoint: c_int) {
    let has_timer = turn_timer::install(|| borrowed(|party| party.as_mut().map(Party::end)).is_some());
    let Some(epoll) = epoll::create(epoll::CreateFlags::CLOEXEC).ok().filter(|_| has_timer) else {
        return tell(endpoint, PARTED, 0);
    };
    let mut party = Party {
        guests: Vec::new(),
        first_slate,
        at_hand: 0,
        line: VecDeque::new(),
        wait_set: Rc::new(WaitSet::on(epoll.as_raw_fd())),
        epoll,
        endpoint,
        ends_at: Instant::now() + TERM,
        has_ended: false,
    };
    party.add(Some(socket));
    party.next_in_line();
    borrowed(|none| none.insert(party).begin_turn());
    IS_THERE.store(true, SeqCst);
}

impl Party {
    /// A further guest, which wants a turn. Where its socket has found no room in this process, the party ends.
    pub(super) fn add(&mut self, socket: Option<OwnedFd>) {
        let data = epoll::EventData::new_u64(self.guests.len() as u64);
        let is_watched = |socket: &OwnedFd| epoll::add(&self.epoll, socket, data, epoll::EventFlags::IN).is_ok();
        // SAFETY: PostgreSQL's count of the files that it does not manage; it closes some of its own to make room.
        let Some(socket) = socket.filter(|socket| is_watched(socket) && unsafe { pg_sys::AcquireExternalFD() }) else {
            return self.end();
        };
        self.guests.push(Guest {
            socket: Some(socket),
            board: None,
            has_had_turn: false,
            is_in_line: false,
        });
        self.line_up(self.guests.len() - 1);
    }

    /// Safe in a signal handler.
    pub(super) fn end(&mut self) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        // A client that is closed elsewhere would not notice while this process has its socket.
        self.guests.iter_mut().for_each(|guest| guest.socket = None);
        let parting = Parting {
            staying: self.at_hand as u32,
            served_count: self.guests.iter().filter(|guest| guest.has_had_turn).count() as u32,
        };
        tell(self.endpoint, PARTED, parting.encode());
    }

    /// `has_more`: the guest at hand has sent a further request, which is on its slate.
    pub(super) fn end_turn(&mut self, has_more: bool) {
        turn_timer::end_turn();
        if has_more {
            self.line_up(self.at_hand);
        }
    }

    /// The guest at hand has said goodbye. Another one takes its place at once, so that the backend never ends with it.
    pub(super) fn note_goodbye(&mut self) {
        let socket = self.guests[self.at_hand].socket.take();
        if socket.is_some_and(|socket| epoll::delete(&self.epoll, socket).is_err()) {
            return self.end();
        }
        match self.guests.iter().position(|guest| guest.socket.is_some()) {
            Some(other) => self.line_up(other),
            None => self.end(),
        }
    }

    fn line_up(&mut self, guest: usize) {
        if !std::mem::replace(&mut self.guests[guest].is_in_line, true) {
            self.line.push_back(guest);
        }
    }

    /// The guest whose turn it is. The kernel is asked who has spoken only when the line is short, but before anybody is served twice.
    pub(super) fn next_in_line(&mut self) -> Option<usize> {
        if self.line.len() <= 1 {
            let mut room = [const { MaybeUninit::uninit() }; pg_session::layout::SLATES_COUNT];
            // After a signal the caller waits, which ends at once if anybody has spoken.
            if let Ok((events, _)) = epoll::wait(&self.epoll, &mut room, Some(&Timespec::default())) {
                events.iter().for_each(|event| self.line_up(event.data.u64() as usize));
            }
        }
        let guests = &mut self.guests;
        std::iter::from_fn(|| self.line.pop_front()).find(|next| {
            guests[*next].is_in_line = false;
            guests[*next].socket.is_some()
        })
    }

    /// What to wait on for a guest to speak, and for how long. `None`: the party's time is up.
    pub(super) fn time_left(&self) -> Option<(Rc<WaitSet>, Duration)> {
        let left = self.ends_at.checked_duration_since(Instant::now())?;
        Some((self.wait_set.clone(), left))
    }

    pub(super) fn is_at_hand(&self, guest: usize) -> bool {
        self.at_hand == guest
    }

    /// The slate of a guest that is not at hand. PostgreSQL has each client on `socket`.
    pub(super) fn take_board(&mut self, guest: usize, socket: c_int) -> io::Result<SharedBoard> {
        let mapped = self.guests[guest].board.take();
        mapped.map_or_else(|| SharedBoard::map_behind(&self.first_slate, guest, socket), Ok)
    }

    /// This guest is at hand in the place of the last one, which had this slate. Gives its socket.
    pub(super) fn change_to(&mut self, guest: usize, last: SharedBoard) -> BorrowedFd<'_> {
        match std::mem::replace(&mut self.at_hand, guest) {
            left if self.guests[left].socket.is_none() => tell(self.endpoint, GUEST_LEFT, left as u64),
            idle => self.guests[idle].board = Some(last),
        }
        self.guests[guest].socket.as_ref().expect("it was in line").as_fd()
    }

    /// Of the guest at hand.
    pub(super) fn begin_turn(&mut self) {
        if let Some(guest) = self.guests.get_mut(self.at_hand) {
            guest.has_had_turn = true;
        }
        turn_timer::begin_turn();
    }
}

impl Drop for Party {
    fn drop(&mut self) {
        IS_THERE.store(false, SeqCst);
        turn_timer::end_turn();
        // SAFETY: each guest has acquired one.
        self.guests.iter().for_each(|_| unsafe { pg_sys::ReleaseExternalFD() });
    }
}

/// Safe in a signal handler. An endpoint always listens to a party; one that does not get it has ended.
fn tell(endpoint: c_int, word: u8, number: u64) {
    // SAFETY: see `Party::endpoint`.
    let endpoint = unsafe { BorrowedFd::borrow_raw(endpoint) };
    let words = with_number(word, number);
    while let Err(Errno::AGAIN | Errno::INTR | Errno::NOBUFS | Errno::NOMEM) =
        rustix::net::send(endpoint, &words, SendFlags::NOSIGNAL)
    {
        let _ = poll(&mut [PollFd::new(&endpoint, PollFlags::OUT)], None);
    }
}
