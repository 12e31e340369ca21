//! The IDs of database servers. They need no entry in `/etc/passwd`.

use std::io;
use std::ops::Range;
use std::os::fd::AsFd;

/// The primary group of all servers.
pub const GROUP_ID: u32 = USER_IDS.start;
/// The number of clusters whose users are certain to differ.
pub const CLUSTERS_PER_DIRECTORY: u32 = 100;
/// These are above the default ranges of `useradd`, systemd's containers and SSSD, and below 2³¹.
pub(crate) const USER_IDS: Range<u32> = 2_100_000_000..2_110_000_000;

/// The user of one cluster's servers on this host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerUser(u32);

impl ServerUser {
    /// The `number` of the cluster's folder separates the clusters of a directory. A hash (FNV-1a) of the cluster's permanent ID
    /// separates it from those of other directories, and from an earlier cluster in the same folder.
    pub fn of_cluster(id: &str, number: u32) -> ServerUser {
        assert!(number < CLUSTERS_PER_DIRECTORY);
        let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let block_count = (USER_IDS.end - USER_IDS.start) / CLUSTERS_PER_DIRECTORY;
        let block = id.bytes().fold(0x811c_9dc5, mix) % block_count;
        ServerUser(USER_IDS.start + block * CLUSTERS_PER_DIRECTORY + number)
    }

    /// Returns `None` if no server can have this user ID.
    pub fn from_id(id: u32) -> Option<ServerUser> {
        USER_IDS.contains(&id).then_some(ServerUser(id))
    }

    /// The numeric user ID.
    pub fn id(self) -> u32 {
        self.0
    }

    /// Fails unless this user is at the other end of a Unix socket. A server can replace its socket with a link to any other.
    pub fn verify_peer(self, socket: impl AsFd) -> io::Result<()> {
        match rustix::net::sockopt::socket_peercred(socket)?.uid.as_raw() {
            peer if peer == self.0 => Ok(()),
            peer => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("user {peer} listens on the socket of the database server"),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Operators give files to these IDs.
    #[test]
    fn a_cluster_has_the_same_user_in_every_release() {
        // The published FNV-1a hash of "foobar" is 3,214,735,720.
        assert_eq!(ServerUser::of_cluster("foobar", 7).id(), 2_103_572_007);
    }

    #[test]
    fn a_socket_of_another_user_is_refused() {
        let (socket, _peer) = std::os::unix::net::UnixStream::pair().unwrap();
        assert!(ServerUser::of_cluster("", 0).verify_peer(&socket).is_err());
        let own = ServerUser(rustix::process::geteuid().as_raw());
        own.verify_peer(&socket).unwrap();
    }
}
