//! The backend's side of a multiplexed group: clients that it has at once, each in a shared state of its own, and of which one is at hand.
//!
//! A member that speaks waits for the one at hand. So a signal ends the group amid a time slice that is not short (`time_slice_timer`): the
//! member at hand stays, and the endpoint finds other backends for the rest.
//!
//! Invariant: once the group has ended, the backend touches no shared state and no socket but those of the member at hand.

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

use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::Errno;
use rustix::net::SendFlags;
use wire_format::handover::{GUEST_LEFT, PARTED, Parting};

use super::channel::{Place, SharedChannel};
use super::time_slice_timer;
use crate::binding::pg_sys;
use crate::server::wait_set::WaitSet;
use crate::session::endpoint::with_number;

/// After so long the endpoint gives the backends out anew, and takes the shared states' memory back from members that have fallen silent.
const TERM: Duration = Duration::from_secs(1);

struct MultiplexedClient {
    /// `None` once it has left, or the group has ended.
    socket: Option<OwnedFd>,
    /// From its first time slice on, while it is not at hand.
    channel: Option<SharedChannel>,
    was_served: bool,
    is_in_line: bool,
}

/// See the module.
pub(super) struct MultiplexedGroup {
    /// In the order of their shared states.
    members: Vec<MultiplexedClient>,
    first_state: Place,
    at_hand: usize,
    /// Those that have spoken, or have just come.
    line: VecDeque<usize>,
    epoll: OwnedFd,
    wait_set: Rc<WaitSet>,
    /// The connection to the endpoint, which stays open while there is a group.
    endpoint: c_int,
    ends_at: Instant,
    has_ended: bool,
}

struct OfProcess(UnsafeCell<Option<MultiplexedGroup>>);

// SAFETY: PostgreSQL calls the library on one thread only, and `IS_BORROWED` keeps the signal's handler out.
unsafe impl Sync for OfProcess {}

static GROUP: OfProcess = OfProcess(UnsafeCell::new(None));
static IS_BORROWED: AtomicBool = AtomicBool::new(false);
/// Whether there is one, which may have ended by the signal just now.
static IS_THERE: AtomicBool = AtomicBool::new(false);

fn borrowed<R>(step: impl FnOnce(&mut Option<MultiplexedGroup>) -> R) -> Option<R> {
    if IS_BORROWED.swap(true, SeqCst) {
        return None;
    }
    // SAFETY: nobody else has it.
    let result = step(unsafe { &mut *GROUP.0.get() });
    IS_BORROWED.store(false, SeqCst);
    Some(result)
}

/// `None` if there is no group, or no more. No signal ends it during the step.
#[inline]
pub(super) fn with<R>(step: impl FnOnce(&mut MultiplexedGroup) -> R) -> Option<R> {
    let open = |group: &mut Option<MultiplexedGroup>| {
        group.take_if(|group| group.has_ended);
        group.as_mut().map(step)
    };
    IS_THERE.load(SeqCst).then(|| borrowed(open))??
}

/// With the client of this socket and shared state, which is at hand. A group for which the kernel has no means ends at once.
pub(super) fn begin(socket: OwnedFd, first_state: Place, endpoint: c_int) {
    let has_timer = time_slice_timer::install(|| borrowed(|group| group.as_mut().map(MultiplexedGroup::end)).is_some());
    let Some(epoll) = epoll::create(epoll::CreateFlags::CLOEXEC).ok().filter(|_| has_timer) else {
        return tell(endpoint, PARTED, 0);
    };
    let mut group = MultiplexedGroup {
        members: Vec::new(),
        first_state,
        at_hand: 0,
        line: VecDeque::new(),
        wait_set: Rc::new(WaitSet::on(epoll.as_raw_fd())),
        epoll,
        endpoint,
        ends_at: Instant::now() + TERM,
        has_ended: false,
    };
    group.add(Some(socket));
    group.next_in_line();
    borrowed(|none| none.insert(group).begin_time_slice());
    IS_THERE.store(true, SeqCst);
}

impl MultiplexedGroup {
    /// A further member, which wants a time slice. Where its socket has found no room in this process, the group ends.
    pub(super) fn add(&mut self, socket: Option<OwnedFd>) {
        let data = epoll::EventData::new_u64(self.members.len() as u64);
        let is_watched = |socket: &OwnedFd| epoll::add(&self.epoll, socket, data, epoll::EventFlags::IN).is_ok();
        // SAFETY: PostgreSQL's count of the files that it does not manage; it closes some of its own to make room.
        let Some(socket) = socket.filter(|socket| is_watched(socket) && unsafe { pg_sys::AcquireExternalFD() }) else {
            return self.end();
        };
        self.members.push(MultiplexedClient {
            socket: Some(socket),
            channel: None,
            was_served: false,
            is_in_line: false,
        });
        self.line_up(self.members.len() - 1);
    }

    /// Safe in a signal handler.
    pub(super) fn end(&mut self) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        // A client that is closed elsewhere would not notice while this process has its socket.
        self.members.iter_mut().for_each(|member| member.socket = None);
        let parting = Parting {
            staying: self.at_hand as u32,
            served_count: self.members.iter().filter(|member| member.was_served).count() as u32,
        };
        tell(self.endpoint, PARTED, parting.encode());
    }

    /// `has_more`: the member at hand has sent a further request, which is in its shared state.
    pub(super) fn end_time_slice(&mut self, has_more: bool) {
        time_slice_timer::end_time_slice();
        if has_more {
            self.line_up(self.at_hand);
        }
    }

    /// The member at hand has said goodbye. Another one takes its place at once, so that the backend never ends with it.
    pub(super) fn note_goodbye(&mut self) {
        let socket = self.members[self.at_hand].socket.take();
        if socket.is_some_and(|socket| epoll::delete(&self.epoll, socket).is_err()) {
            return self.end();
        }
        match self.members.iter().position(|member| member.socket.is_some()) {
            Some(other) => self.line_up(other),
            None => self.end(),
        }
    }

    fn line_up(&mut self, member: usize) {
        if !std::mem::replace(&mut self.members[member].is_in_line, true) {
            self.line.push_back(member);
        }
    }

    /// The member whose time slice it is. The kernel is asked who has spoken only when the line is short, but before anybody is served
    /// twice.
    pub(super) fn next_in_line(&mut self) -> Option<usize> {
        if self.line.len() <= 1 {
            let mut room = [const { MaybeUninit::uninit() }; pg_session::layout::SHARED_STATES_COUNT];
            // After a signal the caller waits, which ends at once if anybody has spoken.
            if let Ok((events, _)) = epoll::wait(&self.epoll, &mut room, Some(&Timespec::default())) {
                events.iter().for_each(|event| self.line_up(event.data.u64() as usize));
            }
        }
        let members = &mut self.members;
        std::iter::from_fn(|| self.line.pop_front()).find(|next| {
            members[*next].is_in_line = false;
            members[*next].socket.is_some()
        })
    }

    /// What to wait on for a member to speak, and for how long. `None`: the group's time is up.
    pub(super) fn time_left(&self) -> Option<(Rc<WaitSet>, Duration)> {
        let left = self.ends_at.checked_duration_since(Instant::now())?;
        Some((self.wait_set.clone(), left))
    }

    pub(super) fn is_at_hand(&self, member: usize) -> bool {
        self.at_hand == member
    }

    /// The shared state of a member that is not at hand. PostgreSQL has each client on `socket`.
    pub(super) fn take_channel(&mut self, member: usize, socket: c_int) -> io::Result<SharedChannel> {
        let mapped = self.members[member].channel.take();
        mapped.map_or_else(|| SharedChannel::map_behind(&self.first_state, member, socket), Ok)
    }

    /// This member is at hand in the place of the last one, which had this shared state. Gives its socket.
    pub(super) fn change_to(&mut self, member: usize, last: SharedChannel) -> BorrowedFd<'_> {
        match std::mem::replace(&mut self.at_hand, member) {
            left if self.members[left].socket.is_none() => tell(self.endpoint, GUEST_LEFT, left as u64),
            idle => self.members[idle].channel = Some(last),
        }
        self.members[member].socket.as_ref().expect("it was in line").as_fd()
    }

    /// Of the member at hand.
    pub(super) fn begin_time_slice(&mut self) {
        if let Some(member) = self.members.get_mut(self.at_hand) {
            member.was_served = true;
        }
        time_slice_timer::begin_time_slice();
    }
}

impl Drop for MultiplexedGroup {
    fn drop(&mut self) {
        IS_THERE.store(false, SeqCst);
        time_slice_timer::end_time_slice();
        // SAFETY: each member has acquired one.
        self.members.iter().for_each(|_| unsafe { pg_sys::ReleaseExternalFD() });
    }
}

/// Safe in a signal handler. An endpoint always listens to a group; one that does not get it has ended.
fn tell(endpoint: c_int, word: u8, number: u64) {
    // SAFETY: see `MultiplexedGroup::endpoint`.
    let endpoint = unsafe { BorrowedFd::borrow_raw(endpoint) };
    let words = with_number(word, number);
    while let Err(Errno::AGAIN | Errno::INTR | Errno::NOBUFS | Errno::NOMEM) =
        rustix::net::send(endpoint, &words, SendFlags::NOSIGNAL)
    {
        let _ = poll(&mut [PollFd::new(&endpoint, PollFlags::OUT)], None);
    }
}
