//! Refuses the growth of relations while the volume is full, with the error that md raises on a full disk.

use units::{ForkKey, fork};

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, BlockNumber};
use crate::server::errors;
use crate::session::read_lease;

/// `TRUNCATE` builds empty indexes, which have fewer blocks than this.
const SMALL_BLOCKS_MAX: BlockNumber = 64;
/// `FirstNormalObjectId`. The catalogs below it grow when a table is truncated or a session creates its temporary schema.
const FIRST_USER_FILE: u32 = 16384;

/// Precedes the extension of a fork that has this many blocks.
pub(super) fn check_growth(fork: ForkKey, blocks: BlockNumber) {
    let is_essential = fork.fork != fork::MAIN || blocks < SMALL_BLOCKS_MAX || fork.relation.relation < FIRST_USER_FILE;
    // SAFETY: these need only shared memory and a counter of this process.
    let may_fail = || unsafe { pg_sys::CritSectionCount == 0 && !pg_sys::RecoveryInProgress() };
    if read_lease::is_volume_full() && !is_essential && may_fail() {
        errors::raise(
            PgSqlErrorCode::ERRCODE_DISK_FULL,
            format!("could not extend {fork}: No space left on the storage nodes"),
            "Drop or truncate a table, or enlarge the disks. Writes then resume by themselves.",
        );
    }
}
