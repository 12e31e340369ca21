//! What the writer tells its readers through the volume (`docs/internals/formats/mariadb.md`).
//!
//! The state is the first page of a file that has no name. A reader finds it as of its starting point, and sees each change in the
//! log, in order with the binlog's bytes. The file exists only while the binlog has every change that readers need.
//!
//! A statement is *non-atomic* if it changes the data and the binlog in separate steps: DDL, a change of a system table, or a step
//! of an XA transaction. A position at which none is open is *consistent*, because the binlog says exactly what the data contains.

use innodb_messages::Statement;
use innodb_volume::FileId;

/// The numbers of named files begin at 1.
pub(crate) const FILE: FileId = FileId::Plain(0);

/// The size of the state. A message of the comparison may follow it in the same write.
pub(crate) const BYTES: usize = 48;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct BinlogState {
    /// Identifies one run of the writer's server.
    pub(crate) run: u64,
    /// The binlog file that this run appends to.
    pub(crate) binlog: Option<FileId>,
    /// How many non-atomic statements have begun in this run, which is also the number of the latest.
    pub(crate) begun_count: u64,
    /// How many of them are open.
    pub(crate) open_count: u64,
    /// The number of the one that ended last.
    pub(crate) last_ended: u64,
    /// How many changes of this run the binlog does not have.
    pub(crate) unlogged_count: u64,
}

impl BinlogState {
    pub(crate) fn note(&mut self, statement: Statement) {
        match statement {
            Statement::Began => (self.begun_count, self.open_count) = (self.begun_count + 1, self.open_count + 1),
            Statement::Ended(number) => {
                (self.last_ended, self.open_count) = (number, self.open_count.saturating_sub(1))
            }
            Statement::Unlogged => self.unlogged_count += 1,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let binlog = self.binlog.map_or(0, |file| file.fork().relation.relation.into());
        [
            self.run,
            binlog,
            self.begun_count,
            self.open_count,
            self.last_ended,
            self.unlogged_count,
        ]
        .map(u64::to_le_bytes)
        .concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<BinlogState> {
        let [run, binlog, begun_count, open_count, last_ended, unlogged_count] =
            bytes.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        let binlog = Some(FileId::Plain(binlog.try_into().ok()?)).filter(|file| *file != FILE);
        Some(BinlogState {
            run,
            binlog,
            begun_count,
            open_count,
            last_ended,
            unlogged_count,
        })
    }
}
