//! What a reader's replay needs of decoded WAL records.

use units::{PageKey, RelationKey};

use crate::binding::pg_sys;
use crate::version::relations;

/// The page that a record refers to.
pub fn page_of(block: &pg_sys::DecodedBkpBlock) -> PageKey {
    #[cfg(not(since_16))]
    let locator = block.rnode;
    #[cfg(since_16)]
    let locator = block.rlocator;
    relations::key(locator).fork(block.forknum as u8).page(block.blkno)
}

/// Ends the queries that may still need the rows which a record removes.
///
/// # Safety
/// This must be the startup process of a hot standby, and it must hold no lock.
#[cfg_attr(
    not(since_16),
    expect(unused_variables, reason = "a standby of 15 has no logical slots")
)]
pub unsafe fn resolve_conflict(horizon: u32, is_catalog: bool, relation: RelationKey) {
    // SAFETY: see above.
    unsafe {
        pg_sys::ResolveRecoveryConflictWithSnapshot(
            horizon.into(),
            #[cfg(since_16)]
            is_catalog,
            relations::locator(relation),
        );
    }
}
