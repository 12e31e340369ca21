//! From MariaDB's log to the records of a flush.

use std::cell::RefCell;
use std::rc::Rc;

use compute::catalog::SharedCatalog;
use compute_innodb::directory::{Directory, FIRST_BLOCKS};
use compute_innodb::flush::{FlushBuilder, FlushError, Flushes};
use compute_innodb::publisher::Publisher;
use innodb_log::{FileChange, MiniTransaction};
use innodb_messages::{Change, is_path};
use innodb_redo::{Cutter, can_make_tablespace};
use innodb_volume::{FileId, VolumeRecord};
use units::Lsn;
use volume::FlushParts;

use crate::comparison::Comparison;

/// A path of InnoDB's log, as the data directory has it.
fn within(path: &[u8]) -> Result<&[u8], FlushError> {
    let within = path.strip_prefix(b"./").filter(|path| is_path(path));
    within.ok_or_else(|| FlushError::Outside(path.escape_ascii().to_string()))
}

/// Turns MariaDB's changes into flushes.
pub(crate) struct MariadbFlushes {
    builder: FlushBuilder,
    cutter: Cutter,
    has_logged: bool,
    pub(crate) publisher: Publisher,
    comparison: Option<Rc<RefCell<Comparison>>>,
}

impl MariadbFlushes {
    /// See [`FlushBuilder::new`].
    pub(crate) fn new(
        state: (Rc<RefCell<Directory>>, SharedCatalog),
        ends: (Lsn, u64),
        comparison: Option<Rc<RefCell<Comparison>>>,
    ) -> MariadbFlushes {
        MariadbFlushes {
            builder: FlushBuilder::new(state, ends),
            cutter: Cutter::default(),
            has_logged: false,
            publisher: Publisher::default(),
            comparison,
        }
    }

    /// For a reader, whose flushes go nowhere.
    pub(crate) fn without_contents(directory: Rc<RefCell<Directory>>, innodb_lsn: u64) -> MariadbFlushes {
        let mut flushes = MariadbFlushes::new((directory, SharedCatalog::default()), (Lsn::ZERO, innodb_lsn), None);
        flushes.builder.keeps_contents = false;
        flushes
    }

    /// See [`Publisher::begin_run`].
    pub(crate) fn begin_run(&mut self, binlog_name: Option<String>, is_unlogged: bool) {
        self.publisher = Publisher::begin_run(&mut self.builder, binlog_name, is_unlogged);
    }

    /// Has the next flush remove the first pages of tablespaces that never got their files.
    pub(crate) fn remove_unborn(&mut self) {
        let forks: Vec<_> = self.builder.catalog().read().forks().keys().copied().collect();
        let spaces = forks
            .iter()
            .map(|fork| (FileId::Tablespace(fork.relation.relation), fork));
        for (file, _) in spaces.filter(|(file, fork)| file.fork() == **fork) {
            if self.builder.length(file).is_none() {
                self.builder.set_blocks(file, None);
            }
        }
    }

    fn log(&mut self, start: u64, mut log: &[u8]) -> Result<(), FlushError> {
        // The fresh log's own record comes before the first.
        if !std::mem::replace(&mut self.has_logged, true) {
            self.builder.innodb_lsn = self.builder.innodb_lsn.max(start);
        }
        let end = self.builder.innodb_lsn;
        if start != end {
            return Err(FlushError::Hole { start, end });
        }
        while !log.is_empty() {
            let unreadable = || FlushError::Log(self.builder.innodb_lsn, "it is no mini-transaction".to_owned());
            let next = MiniTransaction::first_of(log).ok_or_else(unreadable)?;
            log = &log[next.bytes_count()..];
            self.mini_transaction(next)?;
        }
        Ok(())
    }

    fn mini_transaction(&mut self, next: MiniTransaction<'_>) -> Result<(), FlushError> {
        let (builder, mut files) = (&mut self.builder, Vec::new());
        let read = self
            .cutter
            .read(next.records(), |space, change| files.push((space, change)));
        read.map_err(|error| FlushError::Log(builder.innodb_lsn, error.to_string()))?;
        builder.innodb_lsn += next.bytes_count() as u64;
        for (space, change) in files {
            match change {
                FileChange::Create(path) => {
                    builder.directory().borrow_mut().announce(space, within(path)?);
                    builder.set_blocks(FileId::Tablespace(space), Some(FIRST_BLOCKS));
                }
                FileChange::Delete => {
                    builder.directory().borrow_mut().announce_removal(space);
                    builder.delete_tablespace(space);
                    self.comparison
                        .iter()
                        .for_each(|comparison| comparison.borrow_mut().note_deleted(space));
                }
                FileChange::Rename(path) => builder.directory().borrow_mut().announce_rename(space, within(path)?),
                FileChange::Nothing => {}
            }
        }
        if !builder.keeps_contents {
            return Ok(());
        }
        self.cutter.cut(next.records(), builder.innodb_lsn, |redo| {
            if !builder.change_page(redo.id, VolumeRecord::Redo(redo))? {
                return Ok(());
            }
            let mut directory = builder.directory().borrow_mut();
            if redo.id.block == 0
                && redo.initialises
                && directory.is_announced(redo.id.space)
                && !can_make_tablespace(redo.records)
            {
                directory.refused.insert(redo.id.space);
            }
            self.comparison
                .iter()
                .for_each(|comparison| comparison.borrow_mut().note(redo));
            Ok(())
        })
    }
}

impl Flushes for MariadbFlushes {
    fn push(&mut self, change: Change<'_>) -> Result<(), FlushError> {
        match change {
            Change::Log { start, log } => self.log(start, log),
            _ => self.publisher.push(&mut self.builder, change),
        }
    }

    fn take(&mut self, written_at_us: u64) -> Option<FlushParts> {
        self.publisher.take(&mut self.builder, written_at_us)
    }

    fn builder(&self) -> &FlushBuilder {
        &self.builder
    }
}

#[cfg(test)]
mod tests;
