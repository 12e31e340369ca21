//! From MySQL's log to the records of a flush.
//!
//! The log's records about files are ignored. MySQL completes or undoes an interrupted statement from a table of its own, whichever
//! files it finds.
//!
//! Invariant: nothing behind a record that cannot be decoded is acknowledged.

use compute_innodb::flush::{FlushBuilder, FlushError, Flushes};
use compute_innodb::publisher::Publisher;
use innodb_messages::Change;
use innodb_page::PageId;
use innodb_volume::{Redo, VolumeRecord};
use mysql_log::{Body, Tail};
use volume::FlushParts;

use crate::metadata::Metadata;

/// Turns MySQL's changes into flushes.
pub(crate) struct MysqlFlushes {
    builder: FlushBuilder,
    tail: Tail,
    metadata: Metadata,
    pub(crate) publisher: Publisher,
}

impl MysqlFlushes {
    /// For a fresh log with these records of table metadata. It ends where the `builder` continues.
    pub(crate) fn new(mut builder: FlushBuilder, records: &[u8], binlog_for_readers: Option<String>) -> MysqlFlushes {
        MysqlFlushes {
            publisher: Publisher::begin_run(&mut builder, binlog_for_readers, false),
            tail: Tail::at(builder.innodb_lsn),
            metadata: Metadata::of(records, builder.innodb_lsn),
            builder,
        }
    }

    fn log(&mut self, bytes: &[u8]) -> Result<(), FlushError> {
        let start = self.tail.end();
        let unreadable = |error: &dyn std::error::Error| FlushError::Log(start, error.to_string());
        let (blocks, []) = bytes.as_chunks() else {
            return Err(FlushError::Unexpected);
        };
        self.tail.push(blocks).map_err(|error| unreadable(&error))?;
        while let Some(next) = self.tail.pop().map_err(|error| unreadable(&error))? {
            for record in next.records {
                let record = record.map_err(|error| unreadable(&error))?;
                match record.body {
                    Body::Page(id, change) => {
                        let initialises = matches!(change, mysql_log::Change::Initialise);
                        let redo = Redo {
                            lsn: next.end,
                            id,
                            initialises,
                            records: record.bytes,
                        };
                        self.builder.change_page(id, VolumeRecord::Redo(redo))?;
                    }
                    Body::Table { .. } => self.metadata.note(&record, next.end),
                    Body::File(..) => {}
                }
            }
        }
        // An image may have an LSN within an incomplete mini-transaction.
        self.builder.innodb_lsn = self.tail.end();
        Ok(())
    }

    fn image(&mut self, id: PageId, page: &[u8]) -> Result<(), FlushError> {
        let page = page.try_into().map_err(|_| FlushError::Unexpected)?;
        self.builder.change_page(id, VolumeRecord::Image(id, page)).map(drop)
    }
}

impl Flushes for MysqlFlushes {
    fn push(&mut self, change: Change<'_>) -> Result<(), FlushError> {
        match change {
            Change::Blocks(blocks) => self.log(blocks),
            Change::Checkpoint(lsn) => {
                self.metadata.note_checkpoint(lsn);
                Ok(())
            }
            Change::Image { space, block, page } => self.image(PageId { space, block }, page),
            Change::TablespaceMade {
                handle,
                length,
                path,
                first_page,
            } => {
                let space = innodb_page::bytes::space(first_page).ok_or(FlushError::Unexpected)?;
                self.builder.make_tablespace(space, (handle, path), length)?;
                self.image(PageId { space, block: 0 }, first_page)
            }
            _ => self.publisher.push(&mut self.builder, change),
        }
    }

    fn take(&mut self, written_at_us: u64) -> Option<FlushParts> {
        self.metadata.store(&mut self.builder);
        self.publisher.take(&mut self.builder, written_at_us)
    }

    fn builder(&self) -> &FlushBuilder {
        &self.builder
    }
}
