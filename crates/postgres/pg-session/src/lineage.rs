//! Decides whether a session continues on another volume than its last one.
//!
//! The volumes of a global database have one *lineage* from one failover to the next. Within it no commit is lost, and no LSN, OID or
//! committed transaction ID is used twice. A standalone cluster has no lineage, and only a backtrack or an upgrade changes its volume.

/// The file of a data directory that has the server's lineage, if there is one.
pub const FILE: &str = "borealis_lineage";
/// The empty file beside it that exists while the global database has an RPO.
pub const RPO_FILE: &str = "borealis_rpo";
/// The file with the ID of the volume that the last upgrade to another major version has replaced. This volume has all its commits.
pub const UPGRADED_FROM_FILE: &str = "borealis_upgraded_from";
/// How a lineage ends that no failover has preceded.
const FIRST: &[u8] = b" 0 0";

/// Why a session has come to another volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumeChange {
    /// A backtrack, which an idle session survives.
    Backtrack,
    /// A switchover or a catch-up. The new volume has all that the session has seen.
    Lossless,
    /// A failover, or the removal of a region. The session may have seen commits that the new volume lacks.
    Diverged,
}

/// Names a lineage by the epochs of the last failover in the volume's log, and of the last one that its region knows.
pub fn name(database_id: &str, [applied, known]: [u64; 2]) -> String {
    format!("{database_id} {applied} {known}")
}

impl VolumeChange {
    /// Compares the lineage in which a session has begun with that of its new server.
    pub fn between(session: Option<&[u8]>, server: Option<&[u8]>) -> VolumeChange {
        match (session, server) {
            (None, None) => VolumeChange::Backtrack,
            // The session is older than the global database.
            (None, Some(server)) if server.ends_with(FIRST) => VolumeChange::Lossless,
            _ if session == server => VolumeChange::Lossless,
            _ => VolumeChange::Diverged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::VolumeChange::{Backtrack, Diverged, Lossless};
    use super::*;

    #[test]
    fn a_session_crosses_no_failover_and_stays_in_its_global_database() {
        let names = [
            name("a", [0, 0]),
            name("a", [0, 10]),
            name("a", [10, 10]),
            name("b", [0, 0]),
        ];
        let [first, rewinding, second, other] = names.each_ref().map(|name| Some(name.as_bytes()));
        for (session, server, expected) in [
            (None, None, Backtrack),
            (None, first, Lossless),
            (second, second, Lossless),
            (None, second, Diverged),
            (first, rewinding, Diverged),
            (rewinding, second, Diverged),
            (first, other, Diverged),
            (first, None, Diverged),
        ] {
            assert_eq!(VolumeChange::between(session, server), expected);
        }
    }
}
