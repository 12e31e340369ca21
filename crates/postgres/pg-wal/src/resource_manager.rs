//! Numbers of PostgreSQL's resource managers, as `access/rmgrlist.h` lists them.

/// The log itself: checkpoints, page images.
pub const XLOG: u8 = 0;
/// Commit, abort, prepare.
pub const TRANSACTION: u8 = 1;
/// Relation files: create, truncate.
pub const STORAGE: u8 = 2;
/// Transaction status pages.
pub const CLOG: u8 = 3;
/// Databases.
pub const DATABASE: u8 = 4;
/// Tablespaces.
pub const TABLESPACE: u8 = 5;
/// Multixacts.
pub const MULTIXACT: u8 = 6;
/// Relation maps.
pub const RELATION_MAP: u8 = 7;
/// Hot standby: locks, running transactions.
pub const STANDBY: u8 = 8;
/// Heap, second set.
pub const HEAP2: u8 = 9;
/// Heap.
pub const HEAP: u8 = 10;
/// Btree.
pub const BTREE: u8 = 11;
/// Hash index.
pub const HASH: u8 = 12;
/// GIN.
pub const GIN: u8 = 13;
/// GiST.
pub const GIST: u8 = 14;
/// Sequences.
pub const SEQUENCE: u8 = 15;
/// SP-GiST.
pub const SPGIST: u8 = 16;
/// BRIN.
pub const BRIN: u8 = 17;
/// Commit timestamps.
pub const COMMIT_TIMESTAMP: u8 = 18;
/// Replication origins.
pub const REPLICATION_ORIGIN: u8 = 19;
/// Generic page deltas.
pub const GENERIC: u8 = 20;
/// Logical messages.
pub const LOGICAL_MESSAGE: u8 = 21;
/// From here on they belong to extensions: `RM_MIN_CUSTOM_ID`.
pub const FIRST_OF_EXTENSIONS: u8 = 128;
