//! What a writer with readers adds to its flushes: the state of its binlog, and the positions at which a reader can start.

use compute::catalog::Catalog;
use innodb_messages::{Change, Statement};
use innodb_volume::FileId;
use units::Lsn;
use volume::FlushParts;
use wire_format::feed::StartingPoint;

use crate::binlog_state::{self, BinlogState};
use crate::flush::{FlushBuilder, FlushError, encode_marks};

/// Belongs to one run of a server. Without a binlog for readers it publishes nothing.
#[derive(Default)]
pub struct Publisher {
    /// The state, and the name of the binlog files without their number.
    binlog: Option<(BinlogState, String)>,
    /// The last end of a flush at which no non-atomic statement was open, with InnoDB's LSN there.
    consistent: Option<(Lsn, u64)>,
}

/// Whether the writer of a volume with this catalog has a binlog for readers.
pub fn has_binlog_for_readers(catalog: &Catalog) -> bool {
    catalog.forks().contains_key(&binlog_state::FILE.fork())
}

fn starting_point((at, innodb_lsn): (Lsn, u64)) -> StartingPoint {
    StartingPoint {
        at,
        state: encode_marks(innodb_lsn),
    }
}

impl Publisher {
    /// Has the first flush of a run tell readers whether it has a binlog for them. The changes of one that `is_unlogged` are not in that.
    pub fn begin_run(builder: &mut FlushBuilder, binlog_name: Option<String>, is_unlogged: bool) -> Publisher {
        builder.set_blocks(binlog_state::FILE, binlog_name.as_ref().map(|_| 1));
        let state = BinlogState {
            run: builder.end().raw(),
            ..BinlogState::default()
        };
        let mut publisher = Publisher {
            binlog: binlog_name.map(|name| (state, name)),
            consistent: None,
        };
        // Readers are renewed after a run that ends with an open statement.
        publisher.publish(builder, |state| {
            if is_unlogged {
                state.note(Statement::Began);
            }
        });
        publisher
    }

    pub(crate) fn is_publishing(&self) -> bool {
        self.binlog.is_some()
    }

    pub(crate) fn last_point(builder: &FlushBuilder) -> StartingPoint {
        starting_point((builder.end(), builder.innodb_lsn))
    }

    pub(crate) fn last_consistent_point(&self) -> Option<StartingPoint> {
        self.consistent.map(starting_point)
    }

    /// Takes any change that is not about InnoDB's log or pages.
    pub fn push(&mut self, builder: &mut FlushBuilder, change: Change<'_>) -> Result<(), FlushError> {
        match change {
            Change::Statement(statement) => self.publish(builder, |state| state.note(statement)),
            Change::Comparison { message } => {
                if let Some((state, _)) = &self.binlog {
                    builder.write_pages(binlog_state::FILE, 0, &[&state.encode(), message].concat());
                }
            }
            Change::Written { handle, offset, bytes } => {
                self.before_write(
                    builder,
                    builder.file_of(handle)?,
                    offset.saturating_add(bytes.len() as u64),
                )?;
                builder.push_file_change(change)?;
            }
            _ => {
                let gone = builder.push_file_change(change)?;
                if gone.is_some() && self.binlog.as_ref().is_some_and(|(state, _)| state.binlog == gone) {
                    self.publish(builder, |state| state.binlog = None);
                }
            }
        }
        Ok(())
    }

    /// See [`FlushBuilder::take`].
    pub fn take(&mut self, builder: &mut FlushBuilder, written_at_us: u64) -> Option<FlushParts> {
        let flush = builder.take(written_at_us)?;
        if self.binlog.as_ref().is_none_or(|(state, _)| state.open_count == 0) {
            self.consistent = Some((flush.end, builder.innodb_lsn));
        }
        Some(flush)
    }

    fn publish(&mut self, builder: &mut FlushBuilder, change: impl FnOnce(&mut BinlogState)) {
        if let Some((state, _)) = &mut self.binlog {
            change(state);
            builder.write_pages(binlog_state::FILE, 0, &state.encode());
        }
    }

    /// Readers learn of the next binlog file before its first bytes.
    fn before_write(&mut self, builder: &mut FlushBuilder, file: FileId, end: u64) -> Result<(), FlushError> {
        if builder.length(file).is_none_or(|length| end <= length) {
            return Ok(());
        }
        builder.resize(file, end)?;
        let is_next = |(state, name): &(BinlogState, String)| {
            let directory = builder.directory().borrow();
            let suffix = || directory.entries()[&file].path.strip_prefix(name.as_bytes());
            state.binlog != Some(file)
                && matches!(suffix(), Some([b'.', number @ ..]) if number.iter().all(u8::is_ascii_digit))
        };
        if self.binlog.as_ref().is_some_and(is_next) {
            self.publish(builder, |state| state.binlog = Some(file));
        }
        Ok(())
    }
}
