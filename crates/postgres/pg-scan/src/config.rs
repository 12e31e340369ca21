//! The limits of parallel query. They bound an evaluator's memory, and its time for each page.

/// The columns of a table (`MaxHeapAttributeNumber`).
pub const COLUMNS_MAX: usize = 1600;

/// The nesting of an expression. A program that exceeds this limit, or one of the next five, is left to PostgreSQL.
pub const DEPTH_MAX: usize = 48;

/// The steps of a program. An operator, column, constant or `IN` list is one step, and a branch up to three.
pub const STEPS_MAX: usize = 1024;

/// The keys and aggregates of a program together, and also its joins.
pub const OUTPUTS_MAX: usize = 128;

/// The elements of all `IN` lists of a program, with the values of its enums and the changes of its time zones.
pub const LIST_ELEMENTS_MAX: usize = 16_384;

/// The text and UUID constants of a program together.
pub const CONSTANTS_BYTES_MAX: usize = 256 << 10;

/// The text that a program's steps would read for the worst possible page.
pub const PAGE_TEXT_BYTES_MAX: usize = 16 << 20;

/// The display scale of a `numeric`. A page with a larger one is handed back.
pub const SCALE_MAX: u8 = 38;

/// The changes of a time zone's offset that a program lists.
pub const ZONE_CHANGES_MAX: usize = 512;

/// The size of the groups at which the evaluator of a storage node is full. The page that fills it may exceed this by its rows.
pub const GROUPS_BYTES_MAX: usize = 2 << 20;

/// The size of a table of groups in a backend, whatever `work_mem` allows.
pub const TABLE_BYTES_MAX: usize = 1 << 30;

/// The partitions into which a merge divides the groups that exceed its memory.
pub const MERGE_PARTITIONS: usize = 64;

/// The rows of `LIMIT` and `OFFSET` up to which a sort's bound is applied below it.
pub const BOUND_ROWS_MAX: u32 = 16_384;

/// The text that one page may add to the keys and states, or compute in one expression. A page with more is handed back.
pub const PAGE_GROUPS_BYTES_MAX: usize = 256 << 10;

/// The rows over which the effect of a Bloom filter is measured.
pub const BLOOM_SAMPLE_ROWS: usize = 2048;

/// The share of those rows that a Bloom filter must remove to stay in use.
pub const BLOOM_REMOVED_PERCENT_MIN: usize = 10;

/// The rows that pass untested before an ineffective Bloom filter is measured again.
pub const BLOOM_PAUSE_ROWS: usize = 16 * BLOOM_SAMPLE_ROWS;

/// The size of a program as it is sent to a storage node. A longer one runs only in the backend.
pub const PROGRAM_BYTES_MAX: usize = 256 << 10;

/// The runs of blocks that one process has at the storage for one scan.
pub const RUNS_IN_FLIGHT_MAX: usize = 8;

/// The scans that one process has open at the storage. Further ones read their pages.
pub const PROCESS_STORAGE_SCANS_MAX: usize = 8;

/// The tiles of verdicts that one answer asks for.
pub const MISSING_TILES_MAX: usize = 4096;

/// How long a scan waits until the WAL that it sees is durable. After that, it reads its pages.
pub const DURABILITY_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(1);
