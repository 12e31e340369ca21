//! What a PostgreSQL backend asks of the endpoint, over its unix socket.
//!
//! The endpoint reads a client's first messages and hands them on. Once the client is authenticated, the backend asks for its
//! socket, and from then on they talk without anybody between them. Each connection carries one [`Call`], as a line of text, and one
//! byte as the answer: [`YES`] or [`NO`]. Where the backend has the client afterwards, the connection stays open, which says
//! that the backend lives. Over it the endpoint may recall a client that has a slate, and lend the backend the next one ([`PoolRequest`]). A
//! backend without a client ends with that connection.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// The longest line.
pub const LINE_BYTES_MAX: usize = 224;
/// After [`Call::Handover`] the client's socket comes with this (`SCM_RIGHTS`), and a slate if the endpoint knows its startup message.
pub const YES: u8 = b'y';
/// There is no such connection, or bytes are on their way in it. Everything stays as it is.
pub const NO: u8 = b'n';
/// Answers [`Call::Handover`] while pooling is off: every backend is needed for another session, so the login is refused.
pub const FULL: u8 = b'f';
/// A backend has given its client back. Eight bytes follow, little-endian: its kin. Backends of the same role, database and kin can
/// have each other's clients.
pub const RETURNED: u8 = b'b';
/// A backend has ended its party ([`PoolRequest::Gather`]). Eight bytes follow: a [`Parting`].
pub const PARTED: u8 = b'p';
/// A guest has said goodbye, and another one is at hand. Eight bytes follow, little-endian: which it was, as a [`Parting`] counts them.
pub const GUEST_LEFT: u8 = b'q';
/// A backend answers [`PoolRequest::Login`]. Eight bytes follow, little-endian: the [`CancelKey`] that the client will get.
pub const OFFERS_LOGIN: u8 = b'o';
/// The endpoint adds this to the startup message of a client that has lost its backend. PostgreSQL knows no such protocol option,
/// and its answer to one is the library's only chance to act before the authentication.
pub const RETURNING_OPTION: &[u8] = b"_pq_.borealis_returning\0on\0";

/// `MAX_STARTUP_PACKET_LENGTH`.
pub const STARTUP_BYTES_MAX: usize = 10_000;

/// How long a recalled client keeps its backend, if it goes on at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeSlice {
    /// Several transactions.
    Usual,
    /// One.
    Shortest,
}

/// What the endpoint says to a backend that it has lent a client, in one byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PoolRequest {
    /// The backend is to give its client back after such a turn, as soon as that can move and is between transactions.
    Recall(TimeSlice),
    /// The socket of another client comes with this, which stands on the backend's slate now. With a turn, that one is recalled already.
    Next(Option<TimeSlice>),
    /// A new client has the startup message of this backend's first one. The backend ends, or offers to let it in: then that is the
    /// next client, with an empty slate.
    Login,
    /// As [`PoolRequest::Next`], and this client is the first guest of a party: the backend serves whichever guest speaks, until it ends the
    /// party. It does so when it is recalled, or by itself.
    Gather,
    /// The socket of a further guest comes with this, which stands on the slate behind the last guest's. Without a party it means nothing.
    Join,
}

impl PoolRequest {
    /// Its byte.
    pub fn encode(self) -> u8 {
        match self {
            PoolRequest::Recall(TimeSlice::Usual) => b'r',
            PoolRequest::Recall(TimeSlice::Shortest) => b'R',
            PoolRequest::Next(None) => b'c',
            PoolRequest::Next(Some(TimeSlice::Usual)) => b'C',
            PoolRequest::Next(Some(TimeSlice::Shortest)) => b'1',
            PoolRequest::Login => b'l',
            PoolRequest::Gather => b'g',
            PoolRequest::Join => b'j',
        }
    }

    /// The order that has this byte.
    pub fn decode(byte: u8) -> Option<PoolRequest> {
        let turns = [TimeSlice::Usual, TimeSlice::Shortest].into_iter();
        let all = turns.flat_map(|turn| [PoolRequest::Recall(turn), PoolRequest::Next(Some(turn))]);
        all.chain([
            PoolRequest::Next(None),
            PoolRequest::Login,
            PoolRequest::Gather,
            PoolRequest::Join,
        ])
        .find(|order| order.encode() == byte)
    }
}

/// How a party has ended. Guests count from 0, in the order in which they came.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parting {
    /// This guest stays with the backend. The endpoint has all others back, also those that the backend has not heard of yet.
    pub staying: u32,
    /// So many have had a turn.
    pub served_count: u32,
}

impl Parting {
    /// Its number.
    pub fn encode(self) -> u64 {
        u64::from(self.served_count) << 32 | u64::from(self.staying)
    }

    /// The parting that has this number.
    pub fn decode(number: u64) -> Parting {
        Parting {
            staying: number as u32,
            served_count: (number >> 32) as u32,
        }
    }
}

/// Stands in the place of a protocol's version in a request to cancel a query.
pub const CANCEL_REQUEST: u32 = 80_877_102;

const GREETING: &str = "borealis-handover-5";

/// Names a connection from the endpoint to a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Ends {
    /// The endpoint's own end.
    pub endpoint: SocketAddr,
    /// The server's port. Connections to different servers may come from the same address.
    pub server_port: u16,
}

/// The endpoint connects from this /24 within loopback for every client whose address is not 127.0.0.1. So a backend knows that it
/// needs the client's address even when the endpoint does not answer.
const FORWARDING_NETWORK: [u8; 3] = [127, 66, 79];

/// One of the source addresses for such clients.
pub fn forwarding_address(index: u8) -> IpAddr {
    let [first, second, third] = FORWARDING_NETWORK;
    IpAddr::from([first, second, third, index])
}

impl Ends {
    /// Whether the connection comes from a [`forwarding_address`]. Its backend must make [`Call::Addresses`], or end.
    pub fn is_forwarded(self) -> bool {
        matches!(self.endpoint.ip().to_canonical(), IpAddr::V4(ip) if ip.octets().starts_with(&FORWARDING_NETWORK))
    }
}

/// The backend's pid and secret, as they follow each other in a request to cancel a query.
pub type CancelKey = u64;

/// Puts the two together.
pub fn cancel_key(pid: i32, secret: i32) -> CancelKey {
    u64::from(pid.cast_unsigned()) << 32 | u64::from(secret.cast_unsigned())
}

/// A backend asks for its client. The two counts tell the endpoint whether anything is still on its way: then the client stays where
/// it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Handover {
    /// The connection that stands for the client so far.
    pub ends: Ends,
    /// Bytes that the backend has sent on it.
    pub sent: u64,
    /// Bytes that the backend has received on it, and read.
    pub received: u64,
    /// What cancels the backend's queries.
    pub key: CancelKey,
    /// How many backends its server has for the endpoint's clients,
    pub room: u32,
    /// and how many more for superusers.
    pub reserve: u32,
    /// Whether the client is one.
    pub is_superuser: bool,
}

/// The instance that asks about its sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Server {
    /// Its own port.
    pub port: u16,
    /// The sessions of the cluster endpoint are the writer's, wherever they had their last backends.
    pub is_writer: bool,
}

/// What a backend asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    /// Whether this connection stands for a client that was let in before, and has lost its backend.
    IsReturning(Ends),
    /// This connection's client has TLS that a slate can go on with. After [`YES`] the process sends the client's startup message. The
    /// endpoint closes the connection once the client has a seat, or after the error with which it is refused.
    ///
    /// A cancel request over any version of TLS takes the same way. The endpoint closes the connection when it has carried it out.
    Introduce(Ends),
    /// Asks for both ends of the client's own connection. The answer is the client's address, a space and the endpoint's address, up
    /// to the end of the connection. A DB proxy adds a space and its rules. It is empty if the endpoint knows no such client.
    Addresses(Ends),
    /// The client of this forwarded connection has logged in, but its socket stays with the endpoint. There is no answer.
    Authenticated(Ends),
    /// See there.
    Handover(Handover),
    /// The endpoint that lent the client has ended. Its socket and the file of slates come with this line, for the next one to watch. The
    /// client stands on the slate of this number.
    Rejoin(u8),
    /// A command asks which clients there are. The answer is JSON, up to the end of the connection.
    List,
    /// Asks which sessions an instance has, attached or not. The answer is [`YES`] and then, up to the end of the connection, three
    /// little-endian `u32` for each group: the OID of a role, that of a database, and the number of sessions.
    Sessions(Server),
    /// Asks for each of those sessions. The answer is [`YES`] and then, up to the end of the connection, their `ListedSession`s.
    Activity(Server),
    /// `pg_cancel_backend` for the session with this key. [`YES`]: its request is being canceled.
    CancelSession(CancelKey),
    /// `pg_terminate_backend` for it. [`YES`]: it is being terminated.
    TerminateSession(CancelKey),
    /// The instance has dropped the database with this OID by force. [`YES`]: its sessions are being terminated.
    Dropped(Server, u32),
    /// A command asks to terminate sessions. After [`YES`] it says which, as JSON, and shuts its side. The answer is JSON, too.
    Terminate,
}

/// A line that is not a [`Call`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not a backend's call")]
pub struct NotACall;

impl fmt::Display for Call {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::IsReturning(ends) => writeln!(out, "{GREETING} returning {} {}", ends.endpoint, ends.server_port),
            Call::Introduce(ends) => writeln!(out, "{GREETING} introduce {} {}", ends.endpoint, ends.server_port),
            Call::Addresses(ends) => writeln!(out, "{GREETING} addresses {} {}", ends.endpoint, ends.server_port),
            Call::Authenticated(ends) => {
                writeln!(out, "{GREETING} authenticated {} {}", ends.endpoint, ends.server_port)
            }
            Call::Handover(Handover {
                ends,
                sent,
                received,
                key,
                room,
                reserve,
                is_superuser,
            }) => writeln!(
                out,
                "{GREETING} handover {} {} {sent} {received} {key} {room} {reserve} {is_superuser}",
                ends.endpoint, ends.server_port
            ),
            Call::Rejoin(slate) => writeln!(out, "{GREETING} rejoin {slate}"),
            Call::Sessions(Server { port, is_writer }) => writeln!(out, "{GREETING} sessions {port} {is_writer}"),
            Call::Dropped(Server { port, is_writer }, database) => {
                writeln!(out, "{GREETING} dropped {port} {is_writer} {database}")
            }
            Call::Activity(Server { port, is_writer }) => writeln!(out, "{GREETING} activity {port} {is_writer}"),
            Call::CancelSession(key) => writeln!(out, "{GREETING} cancel {key}"),
            Call::TerminateSession(key) => writeln!(out, "{GREETING} terminate {key}"),
            Call::Terminate => writeln!(out, "{GREETING} terminate"),
            Call::List => writeln!(out, "{GREETING} list"),
        }
    }
}

fn parsed<T: FromStr>(word: &str) -> Result<T, NotACall> {
    word.parse().map_err(|_| NotACall)
}

impl FromStr for Call {
    type Err = NotACall;

    fn from_str(line: &str) -> Result<Call, NotACall> {
        let words: Vec<&str> = line.strip_suffix('\n').ok_or(NotACall)?.split(' ').collect();
        let ends = |endpoint, server_port| {
            Ok(Ends {
                endpoint: parsed(endpoint)?,
                server_port: parsed(server_port)?,
            })
        };
        let server = |port, is_writer| {
            Ok(Server {
                port: parsed(port)?,
                is_writer: parsed(is_writer)?,
            })
        };
        match words[..] {
            [GREETING, "returning", endpoint, port] => ends(endpoint, port).map(Call::IsReturning),
            [GREETING, "introduce", endpoint, port] => ends(endpoint, port).map(Call::Introduce),
            [GREETING, "addresses", endpoint, port] => ends(endpoint, port).map(Call::Addresses),
            [GREETING, "authenticated", endpoint, port] => ends(endpoint, port).map(Call::Authenticated),
            [
                GREETING,
                "handover",
                endpoint,
                port,
                sent,
                received,
                key,
                room,
                reserve,
                is_superuser,
            ] => Ok(Call::Handover(Handover {
                ends: ends(endpoint, port)?,
                sent: parsed(sent)?,
                received: parsed(received)?,
                key: parsed(key)?,
                room: parsed(room)?,
                reserve: parsed(reserve)?,
                is_superuser: parsed(is_superuser)?,
            })),
            [GREETING, "rejoin", slate] => parsed(slate).map(Call::Rejoin),
            [GREETING, "sessions", port, is_writer] => server(port, is_writer).map(Call::Sessions),
            [GREETING, "dropped", port, is_writer, database] => {
                Ok(Call::Dropped(server(port, is_writer)?, parsed(database)?))
            }
            [GREETING, "activity", port, is_writer] => server(port, is_writer).map(Call::Activity),
            [GREETING, "cancel", key] => parsed(key).map(Call::CancelSession),
            [GREETING, "terminate", key] => parsed(key).map(Call::TerminateSession),
            [GREETING, "terminate"] => Ok(Call::Terminate),
            [GREETING, "list"] => Ok(Call::List),
            _ => Err(NotACall),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_line_is_read_as_it_was_written() {
        for endpoint in [
            "127.0.0.1:5433",
            "[::1]:1",
            "[2001:db8:85a3:8d3:1319:8a2e:370:7348]:65535",
        ] {
            let ends = Ends {
                endpoint: endpoint.parse().expect("an address"),
                server_port: u16::MAX,
            };
            let handover = Handover {
                ends,
                sent: u64::MAX,
                received: u64::MAX,
                key: u64::MAX,
                room: u32::MAX,
                reserve: u32::MAX,
                is_superuser: false,
            };
            let server = Server {
                port: u16::MAX,
                is_writer: true,
            };
            for call in [
                Call::IsReturning(ends),
                Call::Introduce(ends),
                Call::Addresses(ends),
                Call::Authenticated(ends),
                Call::Handover(handover),
                Call::Rejoin(u8::MAX),
                Call::List,
                Call::Sessions(server),
                Call::Dropped(server, u32::MAX),
                Call::Activity(server),
                Call::CancelSession(u64::MAX),
                Call::TerminateSession(u64::MAX),
                Call::Terminate,
            ] {
                let line = call.to_string();
                assert!(line.len() <= LINE_BYTES_MAX, "{line}");
                assert_eq!(line.parse(), Ok(call));
            }
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "(borealis-handover-5 (returning|introduce|addresses|authenticated|handover|rejoin))?.*\n?") {
            if let Ok(call) = text.parse::<Call>() {
                prop_assert!(call.to_string().parse() == Ok(call));
            }
        }
    }
}
