//! The limits of a session.

/// A session whose prepared statements take more than this is pinned.
pub const STATEMENTS_BYTES_MAX: usize = 2 << 20;
/// The same for its settings.
pub const SETTINGS_BYTES_MAX: usize = 256 << 10;
/// A client is closed if its server exits while it is sending a longer request.
pub const RETAINED_INPUT_BYTES_MAX: usize = 256 << 10;
/// The same while it is receiving a longer row.
pub const RETAINED_PACKET_BYTES_MAX: usize = 32 << 10;
/// A session is closed when this many servers in a row have exited while they restored it, because it may be the cause.
pub const ATTEMPTS_MAX: u8 = 5;
/// The part of a login that is recorded. MariaDB accepts 64 KiB of connection attributes.
pub(crate) const LOGIN_BYTES_MAX: usize = 96 << 10;
/// The most that one call reads from the socket, or takes from the server.
pub(crate) const CHUNK_BYTES: usize = 32 << 10;
