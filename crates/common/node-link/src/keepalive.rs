//! Detection of dead connections: pings on a silent link, and the kernel's timeouts on both ends.
//!
//! Without them, a connection whose packets were dropped resumes only with TCP's next retransmission, which may be minutes away.

use std::io;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::sync::watch;

/// An empty frame. A node answers it with another one.
pub const PING: &[u8] = &[0; 12];
/// How often a link checks whether it has received anything.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Ticks for which a ping may go unanswered.
const TIMEOUT_TICKS_MIN: u32 = 2;
/// The same between regions, where a ping may wait behind other traffic.
const REGION_TIMEOUT_TICKS_MIN: u32 = 5;
const TIMEOUT_TICKS_MAX: u32 = 64;
/// After this many ticks without a late answer, the timeout returns to its minimum.
const RECOVERY_TICKS: u32 = 60;
/// The kernel closes a connection whose data or keepalive probes are not acknowledged for this long.
const TCP_USER_TIMEOUT_MS: u32 = 10_000;
const TCP_KEEPALIVE: Duration = Duration::from_secs(5);

thread_local! {
    /// The links of this thread do not ping while this has a receiver.
    static SUSPENSIONS: watch::Sender<()> = watch::Sender::new(());
}

/// Stops the pings of this thread's links until the result is dropped. The kernel still detects a peer that has died.
pub fn suspend_pings() -> watch::Receiver<()> {
    SUSPENSIONS.with(watch::Sender::subscribe)
}

/// Returns once pings are not suspended.
pub(crate) async fn pings_allowed() {
    SUSPENSIONS.with(Clone::clone).closed().await;
}

/// Sets the options that both ends of a storage connection use.
pub fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_tcp_user_timeout(stream, TCP_USER_TIMEOUT_MS)?;
    sockopt::set_tcp_keepidle(stream, TCP_KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(stream, TICK)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// Removes the pings at the start of `buffer`, and returns whether there were any.
pub fn take_pings(buffer: &mut BytesMut) -> bool {
    let count = buffer.chunks(PING.len()).take_while(|chunk| *chunk == PING).count();
    buffer.advance(count * PING.len());
    0 < count
}

/// What a link has to do at a tick.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Wait,
    Ping,
    Reconnect,
}

/// Decides when a link pings and reconnects. It counts ticks, so time in which this process did not run is not silence.
///
/// A node cannot answer on a log connection while it syncs. Each timeout therefore doubles the next one: a disk that is slower than
/// the timeout would otherwise never get an acknowledgement through.
pub(crate) struct Keepalive {
    silent_ticks: u32,
    timeout_ticks: u32,
    timeout_ticks_min: u32,
    ticks_since_late: u32,
}

impl Keepalive {
    pub(crate) fn new(is_other_region: bool) -> Keepalive {
        let timeout_ticks_min = match is_other_region {
            true => REGION_TIMEOUT_TICKS_MIN,
            false => TIMEOUT_TICKS_MIN,
        };
        Keepalive {
            silent_ticks: 0,
            timeout_ticks: timeout_ticks_min,
            timeout_ticks_min,
            ticks_since_late: 0,
        }
    }

    /// `has_received` tells whether any byte has arrived since the last tick.
    pub(crate) fn tick(&mut self, has_received: bool) -> Action {
        self.silent_ticks = if has_received { 0 } else { self.silent_ticks + 1 };
        let is_late = self.timeout_ticks_min < self.silent_ticks;
        self.ticks_since_late = if is_late {
            0
        } else {
            self.ticks_since_late.saturating_add(1)
        };
        if RECOVERY_TICKS <= self.ticks_since_late {
            self.timeout_ticks = self.timeout_ticks_min;
        }
        match self.silent_ticks {
            1 => Action::Ping,
            ticks if ticks <= self.timeout_ticks => Action::Wait,
            _ => {
                self.timeout_ticks = TIMEOUT_TICKS_MAX.min(2 * self.timeout_ticks);
                Action::Reconnect
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ticks from an unanswered ping to the reconnection.
    fn timeout(keepalive: &mut Keepalive) -> Option<u32> {
        assert_eq!(
            [true, false].map(|has_received| keepalive.tick(has_received)),
            [Action::Wait, Action::Ping]
        );
        (1..100).find(|_| keepalive.tick(false) == Action::Reconnect)
    }

    #[test]
    fn the_timeout_grows_for_a_slow_node_and_returns_once_pings_are_answered() {
        let mut keepalive = Keepalive::new(false);
        for expected in [2, 4, 8, 16, 32, 64, 64] {
            assert_eq!(timeout(&mut keepalive), Some(expected));
        }
        assert!((0..RECOVERY_TICKS).all(|tick| keepalive.tick(tick % 2 == 0) != Action::Reconnect));
        assert_eq!(timeout(&mut keepalive), Some(2));
        assert_eq!(timeout(&mut Keepalive::new(true)), Some(5));
    }

    #[test]
    fn only_whole_pings_are_taken() {
        let mut buffer = BytesMut::from(&[PING, PING, &PING[..5]].concat()[..]);
        assert!(take_pings(&mut buffer) && !take_pings(&mut buffer));
        assert_eq!(buffer.len(), 5);
    }
}
