//! How the two sides of a connection show each other that they know the cluster's secret.
//!
//! A proof is an HMAC-SHA-256, keyed with the secret, over everything that makes one connection another than any other.
//!
//! Invariants:
//! - A proof is good for one connection and one side of it: both nonces, both socket addresses and the side are in it. So it
//!   can neither be sent back, nor used later, nor passed on to a third process.
//! - Proofs are compared in constant time.

use std::net::{IpAddr, SocketAddr};

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use units::ClusterId;

use crate::credentials::Secret;

/// Keeps these proofs apart from whatever else the secret may be used for.
const PURPOSE: &[u8] = b"borealis storage greeting";

/// Who proves something.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    Caller = 1,
    Node = 2,
}

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End<'a> {
    pub(crate) name: &'a str,
    pub(crate) nonce: [u8; 32],
    pub(crate) address: SocketAddr,
}

/// What both sides know of their connection once each has said its name and its nonce.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meeting<'a> {
    /// The protocol version that the caller has named.
    pub(crate) version: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) caller: End<'a>,
    pub(crate) node: End<'a>,
}

impl Meeting<'_> {
    /// What `side` says to prove that it knows `secret`.
    pub(crate) fn proof(&self, secret: &Secret, side: Side) -> [u8; 32] {
        self.code(secret, side).finalize().into_bytes().into()
    }

    /// Whether `side` knows `secret`.
    pub(crate) fn is_proved(&self, secret: &Secret, side: Side, proof: &[u8; 32]) -> bool {
        self.code(secret, side).verify_slice(proof).is_ok()
    }

    fn code(&self, secret: &Secret, side: Side) -> Hmac<Sha256> {
        let mut code = Hmac::<Sha256>::new_from_slice(secret.bytes()).expect("a key may have any length");
        code.update(PURPOSE);
        code.update(&self.version.to_le_bytes());
        code.update(&[side as u8]);
        code.update(&self.cluster.bytes());
        for end in [&self.caller, &self.node] {
            code.update(&end.nonce);
            code.update(&address(end.address));
            // Only the names have no fixed length.
            code.update(&(end.name.len() as u64).to_le_bytes());
            code.update(end.name.as_bytes());
        }
        code
    }
}

/// The same bytes for an IPv4 address and for what a socket for both kinds makes of it.
fn address(address: SocketAddr) -> [u8; 18] {
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let mut bytes = [0; 18];
    bytes[..16].copy_from_slice(&ip.octets());
    bytes[16..].copy_from_slice(&address.port().to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meeting() -> Meeting<'static> {
        let end = |name, nonce, port| End {
            name,
            nonce: [nonce; 32],
            address: SocketAddr::from(([127, 0, 0, 1], port)),
        };
        Meeting {
            version: 10,
            cluster: ClusterId::from_bytes([1; 16]),
            caller: end("instance-1", 2, 40_000),
            node: end("storage-1", 3, 15_001),
        }
    }

    #[test]
    fn a_proof_is_good_for_one_side_of_one_connection() {
        let (ours, secret) = (meeting(), Secret::from_bytes([7; 32]));
        for (side, other) in [(Side::Caller, Side::Node), (Side::Node, Side::Caller)] {
            let proof = ours.proof(&secret, side);
            assert!(ours.is_proved(&secret, side, &proof));
            assert!(!ours.is_proved(&secret, other, &proof), "sent back");
            assert!(
                !ours.is_proved(&Secret::from_bytes([8; 32]), side, &proof),
                "another secret"
            );
            let mut damaged = proof;
            damaged[31] ^= 1;
            assert!(!ours.is_proved(&secret, side, &damaged));
            let swapped = Meeting {
                caller: ours.node,
                node: ours.caller,
                ..ours
            };
            assert!(!swapped.is_proved(&secret, other, &proof), "the roles are exchanged");
            assert!(!swapped.is_proved(&secret, side, &proof), "the ends are exchanged");
            let cluster = ClusterId::from_bytes([9; 16]);
            assert!(
                !Meeting { cluster, ..ours }.is_proved(&secret, side, &proof),
                "another cluster"
            );
            for changed in others(ours.caller) {
                let other = Meeting {
                    caller: changed,
                    ..ours
                };
                assert!(!other.is_proved(&secret, side, &proof), "{changed:?}");
            }
            for changed in others(ours.node) {
                let other = Meeting { node: changed, ..ours };
                assert!(!other.is_proved(&secret, side, &proof), "{changed:?}");
            }
        }
    }

    /// Ends that differ in one thing: a later connection, a process in between, another name.
    fn others(end: End<'static>) -> [End<'static>; 4] {
        let with = |address: &str| End {
            address: address.parse().expect("an address"),
            ..end
        };
        [
            End { nonce: [4; 32], ..end },
            End {
                name: "storage-2",
                ..end
            },
            with("127.0.0.1:15002"),
            with("127.0.0.2:15001"),
        ]
    }

    #[test]
    fn where_one_name_ends_and_the_next_begins_counts() {
        let secret = Secret::from_bytes([7; 32]);
        let named = |caller, node| {
            let mut meeting = meeting();
            (meeting.caller.name, meeting.node.name) = (caller, node);
            meeting.proof(&secret, Side::Node)
        };
        assert_ne!(named("ab", "c"), named("a", "bc"));
    }

    #[test]
    fn an_address_is_the_same_to_a_socket_for_both_kinds() {
        let mapped = "[::ffff:127.0.0.1]:7".parse().expect("an address");
        assert_eq!(address(mapped), address(SocketAddr::from(([127, 0, 0, 1], 7))));
    }
}
