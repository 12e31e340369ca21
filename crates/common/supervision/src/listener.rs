//! Who listens at an address of this machine.
//!
//! A port is free as soon as its process has ended, and then anybody may take it. Nothing on the connection itself tells who
//! did; the kernel does.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with};

/// A socket that takes new connections. Two are the same only if it is one and the same socket, so one that is there before a
/// connection is made and after it is the one that the connection was made to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Listener {
    inode: u64,
    /// The kernel's number for it, which is never used again; 0 where only the inode is known.
    cookie: u64,
}

impl Listener {
    /// The socket that a new connection to `address` goes to; `None`: nobody listens.
    pub fn at(address: SocketAddr) -> io::Result<Option<Listener>> {
        match ask(address) {
            Ok(listener) => Ok(Some(listener)),
            // Nobody listens, or the kernel was built, or locked, without this question. Its list of all sockets always
            // exists; it takes up to some milliseconds.
            Err(_) => look_up(address),
        }
    }

    /// Whether the process has it open. Of another user's process nobody but root can tell, so the answer is no.
    pub fn is_held_by(self, pid: u32) -> bool {
        let Ok(files) = std::fs::read_dir(format!("/proc/{pid}/fd")) else {
            return false;
        };
        let name = format!("socket:[{}]", self.inode);
        files
            .flatten()
            .any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == name.as_str()))
    }
}

/// `SOCK_DIAG_BY_FAMILY` of linux/sock_diag.h.
const BY_FAMILY: u16 = 20;
/// `NLM_F_REQUEST` of linux/netlink.h.
const REQUEST: u16 = 1;
const HEADER_BYTES: usize = 16;
/// Header and `struct inet_diag_req_v2` of linux/inet_diag.h.
const QUESTION_BYTES: usize = HEADER_BYTES + 56;
/// Header and `struct inet_diag_msg`.
const ANSWER_BYTES: usize = HEADER_BYTES + 72;
/// Where they stand in the answer.
const STATE_AT: usize = HEADER_BYTES + 1;
const COOKIE_AT: usize = HEADER_BYTES + 44;
const INODE_AT: usize = HEADER_BYTES + 68;
const IPPROTO_TCP: u8 = 6;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
/// `TCP_LISTEN` of net/tcp_states.h.
const LISTEN: u8 = 10;

/// Asks the kernel for this one socket: some microseconds.
fn ask(address: SocketAddr) -> io::Result<Listener> {
    let socket = socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    send(&socket, &question(address), SendFlags::empty())?;
    let mut answer = [0; 4096];
    // The answer is there when the question was taken.
    let (length, _) = recv(&socket, &mut answer, RecvFlags::DONTWAIT)?;
    let kind = u16::from_ne_bytes([answer[4], answer[5]]);
    if length < ANSWER_BYTES || kind != BY_FAMILY || answer[STATE_AT] != LISTEN {
        return Err(io::ErrorKind::NotFound.into());
    }
    let inode: [u8; 4] = answer[INODE_AT..INODE_AT + 4].try_into().expect("four bytes");
    let cookie: [u8; 8] = answer[COOKIE_AT..COOKIE_AT + 8].try_into().expect("eight bytes");
    Ok(Listener {
        inode: u32::from_ne_bytes(inode).into(),
        cookie: u64::from_ne_bytes(cookie),
    })
}

fn question(address: SocketAddr) -> [u8; QUESTION_BYTES] {
    let mut question = [0; QUESTION_BYTES];
    let mut put = |at: usize, bytes: &[u8]| question[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, &(QUESTION_BYTES as u32).to_ne_bytes());
    put(4, &BY_FAMILY.to_ne_bytes());
    put(6, &REQUEST.to_ne_bytes());
    put(HEADER_BYTES + 1, &[IPPROTO_TCP]);
    put(HEADER_BYTES + 4, &(1u32 << LISTEN).to_ne_bytes());
    put(HEADER_BYTES + 8, &address.port().to_be_bytes());
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => {
            put(HEADER_BYTES, &[AF_INET]);
            put(HEADER_BYTES + 12, &ip.octets());
        }
        IpAddr::V6(ip) => {
            put(HEADER_BYTES, &[AF_INET6]);
            put(HEADER_BYTES + 12, &ip.octets());
        }
    }
    // `INET_DIAG_NOCOOKIE`
    put(HEADER_BYTES + 48, &[0xFF; 8]);
    question
}

/// Finds it in the kernel's lists, which have a socket a line.
fn look_up(address: SocketAddr) -> io::Result<Option<Listener>> {
    let port = address.port();
    let (list_of_its_kind, other) = match address.ip().to_canonical() {
        IpAddr::V4(ip) => (
            Some([SocketAddr::new(ip.into(), port), SocketAddr::new([0; 4].into(), port)]),
            ip.to_ipv6_mapped(),
        ),
        IpAddr::V6(ip) => (None, ip),
    };
    let for_both_kinds = [
        SocketAddr::new(other.into(), port),
        SocketAddr::new([0u8; 16].into(), port),
    ];
    for (list, addresses) in [
        ("/proc/net/tcp", list_of_its_kind),
        ("/proc/net/tcp6", Some(for_both_kinds)),
    ] {
        let Some(addresses) = addresses else { continue };
        let sockets = match std::fs::read_to_string(list) {
            // A kernel without IPv6.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            sockets => sockets?,
        };
        for wanted in addresses.map(shown) {
            if let Some(inode) = sockets.lines().find_map(|line| listening(line, &wanted)) {
                return Ok(Some(Listener { inode, cookie: 0 }));
            }
        }
    }
    Ok(None)
}

/// An address as the lists show it: each 32 bits as the machine reads them, in hexadecimal digits.
fn shown(address: SocketAddr) -> String {
    let octets = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = octets.as_chunks().0.iter();
    let words = words.map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{:04X}", words.collect::<String>(), address.port())
}

/// The inode of a line's socket, if it listens at this address.
fn listening(line: &str, address: &str) -> Option<u64> {
    let mut fields = line.split_whitespace().skip(1);
    let (local, _, state) = (fields.next()?, fields.next()?, fields.next()?);
    let is_it = local == address && u8::from_str_radix(state, 16) == Ok(LISTEN);
    is_it.then(|| fields.nth(5)?.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_listener_is_told_from_the_next_one_on_its_port() {
        for any in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(first) = TcpListener::bind(any) else {
                // A machine without IPv6.
                continue;
            };
            let address = first.local_addr().expect("it is bound");
            // A connection from that port is not what a new one goes to.
            let _client = TcpStream::connect(address).expect("it listens");
            let _accepted = first.accept().expect("a client");
            let found = Listener::at(address).expect("the kernel answers").expect("it listens");
            assert_eq!(Listener::at(address).unwrap(), Some(found));
            let listed = look_up(address).expect("the lists exist").expect("it is in them");
            assert_eq!(listed.inode, found.inode);
            assert!(found.is_held_by(std::process::id()));
            assert!(!found.is_held_by(1), "another process has it");
            drop(first);
            // A child that another test has just forked holds the socket until it runs its program.
            let closed = std::time::Instant::now();
            while Listener::at(address).unwrap().is_some() && closed.elapsed().as_secs() < 10 {
                std::thread::yield_now();
            }
            assert_eq!(Listener::at(address).unwrap(), None);
            // Its connections are still open, as those of a server that was started anew.
            let socket = match address {
                SocketAddr::V4(_) => AddressFamily::INET,
                SocketAddr::V6(_) => AddressFamily::INET6,
            };
            let socket = socket_with(socket, SocketType::STREAM, SocketFlags::CLOEXEC, None).unwrap();
            rustix::net::sockopt::set_socket_reuseaddr(&socket, true).unwrap();
            rustix::net::bind(&socket, &address).unwrap();
            rustix::net::listen(&socket, 1).unwrap();
            let next = Listener::at(address).unwrap().expect("it listens");
            assert_ne!(next, found);
        }
    }

    #[test]
    fn who_listens_everywhere_listens_here() {
        let line =
            |local| format!("   3: {local} 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000   0 4711 1 0");
        let address = shown("0.0.0.0:5433".parse().unwrap());
        assert_eq!(address, "00000000:1539");
        assert_eq!(listening(&line("00000000:1539"), &address), Some(4711));
        assert_eq!(listening(&line("00000000:153A"), &address), None);
        assert_eq!(listening("  sl  local_address rem_address   st", &address), None);
        assert_eq!(shown("127.0.0.1:80".parse().unwrap()), "0100007F:0050");
    }
}
