//! The gateway's limits and intervals.

use std::time::Duration;

/// How often the directory's files are read if the kernel cannot report their changes, or while they cannot be applied.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often they are read otherwise, because an edit in place is not reported.
pub(crate) const RESCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Changes within this time are applied together.
pub(crate) const CHANGE_DELAY: Duration = Duration::from_millis(25);
/// Connections that are not yet routed or authenticated.
pub const HANDSHAKES_MAX: usize = 1024;

/// Joining hosts that are relayed at a time.
pub const JOINS_MAX: usize = 16;
/// The bytes that a joining host may send.
pub(crate) const JOIN_BYTES_MAX: u64 = 1 << 20;
pub(crate) const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a heartbeat is sent, and how soon an unreachable host is dialled again.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// The sizes of successive heartbeats. The first one fills a jumbo frame, so a link that drops large packets counts as broken.
pub(crate) const HEARTBEAT_BYTES: [usize; 4] = [9216, 1, 1, 1];
/// A link that times out within this time of connecting is not used again until a connection has lasted this long.
pub(crate) const LINK_TRIAL: Duration = Duration::from_secs(4);
/// After this time, the kernel repeats the first packet of a connection.
pub(crate) const RETRANSMISSION_DELAY: Duration = Duration::from_secs(1);
/// A host whose kernel does not acknowledge a heartbeat for this long is unreachable.
pub const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Connections through one forwarded socket. More wait in its backlog.
pub const FORWARDS_MAX: usize = 512;
/// Connections that the gateway of one other host may have open. More are closed.
pub(crate) const INCOMING_MAX: usize = 4096;
/// Connections of other regions that are relayed at a time. More are closed.
pub const FOREIGN_MAX: usize = 4096;
/// Idle tunnels that are kept for each host.
pub(crate) const IDLE_TUNNELS_MAX: usize = 64;
/// An older tunnel is not used again, so that certificates are verified regularly.
pub(crate) const TUNNEL_AGE_MAX: Duration = Duration::from_secs(60);
