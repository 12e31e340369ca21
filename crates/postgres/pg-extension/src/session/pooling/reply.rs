//! Whether a backend waits for its client's next request while other clients wait for it, and how long.
//!
//! The wait costs nothing while the processors have other work, and spares them a change of clients. While they stand idle, backends
//! are what is short. A client that is always late is seldom waited for at all ([`pg_session::Patience`]).

use std::cell::Cell;
use std::time::{Duration, Instant};

use pg_session::Wait;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::attachment::Attachment;

/// On a busy host a client that goes on at once may have to wait for a processor.
const LONG_LIMIT: Duration = Duration::from_millis(12);
const SHORT_LIMIT: Duration = Duration::from_micros(250);

/// The kernel tells idle time in hundredths of a second.
const WINDOW: Duration = Duration::from_millis(50);
/// A host is idle for so long after a window in which its processors stood still for this share: short waits alone keep them busy.
const IDLE_TERM: Duration = Duration::from_millis(500);
const IDLE_SHARE: f64 = 0.35;

thread_local! {
    /// When the window at hand began, and the processors' idle seconds until then.
    static WINDOW_START: Cell<Option<(Instant, f64)>> = const { Cell::new(None) };
    static IDLE_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Of an idle client: whether it says nothing in its time.
pub(super) fn is_silent(attachment: &mut Attachment) -> bool {
    // The request for which it was attached says nothing about its pace.
    let is_reply = attachment.answered_at.is_some();
    let (wait, limit) = match is_host_idle() {
        true => (Wait::Short, SHORT_LIMIT),
        false => (Wait::Long, LONG_LIMIT),
    };
    let waits = is_reply && attachment.shared_state.conversation().patience[wait as usize].waits();
    let limit = if waits { limit } else { Duration::ZERO };
    let channel = attachment.shared_state.channel();
    channel.expect_input();
    let mut client = [PollFd::from_borrowed_fd(channel.files()[0], PollFlags::IN)];
    let is_silent = poll(&mut client, Some(&Timespec::try_from(limit).expect("it is short"))) == Ok(0);
    if is_reply {
        attachment.shared_state.note_look(wait, is_silent);
    }
    is_silent
}

fn is_host_idle() -> bool {
    let (now, start) = (Instant::now(), WINDOW_START.get());
    if start.is_none_or(|(began, _)| began + WINDOW <= now) {
        let idle = idle_seconds();
        WINDOW_START.set(Some((now, idle)));
        // A longer one had times in which no client waited.
        if let Some((began, before)) = start.filter(|(began, _)| now < *began + 2 * WINDOW)
            && IDLE_SHARE < (idle - before) / (now - began).as_secs_f64()
        {
            IDLE_UNTIL.set(Some(now + IDLE_TERM));
        }
    }
    IDLE_UNTIL.get().is_some_and(|until| now < until)
}

/// Since the host's start, of the average processor; 0 where the kernel does not tell.
fn idle_seconds() -> f64 {
    let uptime = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    let of_all = uptime
        .split_whitespace()
        .nth(1)
        .and_then(|seconds| seconds.parse().ok());
    // SAFETY: a plain question.
    of_all.unwrap_or(0.0) / unsafe { libc::sysconf(libc::_SC_NPROCESSORS_ONLN) } as f64
}
