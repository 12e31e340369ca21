//! PostgreSQL write-ahead log bytes to records and back.
//!
//! [`StreamDecoder`] takes the log as a walsender streams it and yields whole [`Record`]s; [`PageWriter`] lays records
//! out on WAL pages again, byte for byte; [`DecodedRecord`] looks inside one record; [`touches`] and [`state_changes`]
//! say what it does; [`Marks`] are the engine's counters at its end.
//!
//! Invariants:
//! - Decoders are total: any bytes give a value or an error, and nothing is allocated from an unchecked length.
//! - A record's LSN is its end, as PostgreSQL's `EndRecPtr`: a multiple of eight, and a page boundary stays one.
//! - A record names its major version from the [`StreamDecoder`] on, and until the [`PageWriter`] (see [`set_major`]).

mod checkpoint;
pub mod data;
mod fields;
mod kind;
mod last_page;
mod layout;
mod marks;
mod multixact;
mod page_image;
mod position;
mod record;
pub mod resource_manager;
mod running;
mod side_effect;
mod state_change;
mod status_page;
mod stream;
#[cfg(test)]
mod tests;
mod touches;
mod transaction;
mod unaligned;
pub mod version;

pub use checkpoint::{CHECKPOINT_BYTES, Checkpoint, Parameters};
pub use kind::{Kind, RecordError, kinds};
pub use layout::{LayoutError, PageWriter, encode_record, link_record};
pub use marks::{DecodeMarksError, Marks};
pub use multixact::{MultixactCreation, MultixactMember};
pub use page_image::{encode_page_image, extract_page_image};
pub use pg_version::Major;
pub use position::{
    LONG_HEADER_BYTES, PageHeader, SHORT_HEADER_BYTES, WAL_PAGE_BYTES, is_wal_file_size, page_flag, record_end,
    record_start, start_before,
};
pub use record::{
    BlockImage, BlockReference, Blocks, Compression, DecodeError, DecodedRecord, RECORD_HEADER_BYTES, RecordHeader,
    clear_major, record_checksum, set_major,
};
pub use running::RunningTransactions;
pub use side_effect::SideEffect;
pub use state_change::{StateChange, state_changes};
pub use status_page::{
    COMMIT_TIMESTAMPS_PER_PAGE, FIRST_MULTIXACT, MULTIXACT_MEMBERS_PER_PAGE, MULTIXACT_OFFSETS_PER_PAGE,
    TRANSACTIONS_PER_PAGE, commit_timestamp_page, multixact_member_page, multixact_offset_page, next_multixact,
    status_page, transaction_status_page,
};
pub use stream::{RECORD_BYTES_MAX, Record, StreamDecoder, StreamError};
pub use touches::{MapTruncation, Truncation, cleared_visibility, touches, visibility_page};
pub use transaction::{Prepare, TransactionEnd};
