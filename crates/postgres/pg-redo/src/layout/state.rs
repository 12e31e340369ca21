//! The layouts of page images, and of the records that refer to no page.

use pg_wal::resource_manager::{
    CLOG, COMMIT_TIMESTAMP, DATABASE, MULTIXACT, RELATION_MAP, REPLICATION_ORIGIN, STANDBY, STORAGE, TABLESPACE,
    TRANSACTION, XLOG,
};
use pg_wal::version::Format;
use pg_wal::{CHECKPOINT_BYTES, DecodedRecord, TransactionEnd};

use super::rules::{
    Checked, Deviation, IMAGE, PAGE, blocks, blocks_by_id, flags, main_bytes, number_at, require, shape,
};

/// `TWOPHASE_MAGIC`.
const TWO_PHASE_MAGIC: usize = 0x57F9_4534;

pub(super) fn check(record: &DecodedRecord<'_>) -> Checked {
    let (format, number_at) = (Format::of(record.header.major), |at| number_at(record, at));
    let bytes = match (record.header.resource_manager, record.operation()) {
        (TRANSACTION, _) => return transaction(record),
        // FPI_FOR_HINT has no image if `full_page_writes` is off.
        (XLOG, 0xA0) => return shape(record, 0, &[PAGE]),
        (XLOG, 0xB0) => return main_bytes(record, 0).and(blocks_by_id(record, 0, |_| IMAGE.optional())),
        (XLOG, 0x00 | 0x10) => CHECKPOINT_BYTES,
        // NEXTOID, PARAMETER_CHANGE, FPW_CHANGE and END_OF_RECOVERY.
        (XLOG, 0x30) => 4,
        (XLOG, 0x60) => 28,
        (XLOG, 0x80) => 1,
        (XLOG, 0x90) => format.end_of_recovery_bytes,
        // CREATE and TRUNCATE.
        (STORAGE, 0x10) => 16,
        (STORAGE, 0x20) => flags(number_at(16)? as u32, 0b111).map(|()| 20)?,
        // New status pages, their truncations, and a new multixact.
        (CLOG | COMMIT_TIMESTAMP, 0x00) | (MULTIXACT, 0x00 | 0x10) => {
            require(record.data.iter().skip(4).all(|byte| *byte == 0), Deviation::MainData)?;
            format.status_page_bytes
        }
        (CLOG, 0x10) => format.status_page_bytes + 8,
        (COMMIT_TIMESTAMP, 0x10) => format.status_page_bytes + 4,
        (MULTIXACT, 0x30) => 20,
        (MULTIXACT, 0x20) => 12 + 8 * number_at(8)?,
        // CREATE_FILE_COPY, CREATE_WAL_LOG and DROP.
        (DATABASE, 0x00) => 16,
        (DATABASE, 0x10) => 8,
        (DATABASE, 0x20) => 8 + 4 * number_at(4)?,
        // CREATE, which ends with a path, and DROP.
        (TABLESPACE, 0x00) => 5 + record.data.iter().skip(4).take_while(|byte| **byte != 0).count(),
        (TABLESPACE, 0x10) => 4,
        (RELATION_MAP, _) => 12 + number_at(8)?,
        // LOCK and RUNNING_XACTS.
        (STANDBY, 0x00) => 4 + 12 * number_at(0)?,
        (STANDBY, 0x10) if number_at(0)? == 0 => 24,
        (STANDBY, 0x10) => 24 + 4 * (number_at(0)? + number_at(4)?),
        // SET and DROP.
        (REPLICATION_ORIGIN, 0x00) => 16,
        (REPLICATION_ORIGIN, 0x10) => 2,
        _ => return blocks(record, &[]),
    };
    shape(record, bytes, &[])
}

/// `xact.c` and `twophase.c`.
fn transaction(record: &DecodedRecord<'_>) -> Checked {
    const PREPARE: u8 = 0x10;
    const ASSIGNMENT: u8 = 0x50;
    match (
        TransactionEnd::of(record).or(Err(Deviation::MainData))?,
        record.operation() & 0x70,
    ) {
        (Some(end), _) => require(!end.has_unknown_parts, Deviation::MainData)?,
        (None, PREPARE) => {
            require(number_at(record, 0)? == TWO_PHASE_MAGIC, Deviation::MainData)?;
            // The stated length includes the checksum that only the file has.
            main_bytes(record, number_at(record, 4)?.saturating_sub(4))?;
        }
        (None, ASSIGNMENT) => main_bytes(record, 8 + 4 * number_at(record, 4)?)?,
        (None, _) => {}
    }
    blocks(record, &[])
}
