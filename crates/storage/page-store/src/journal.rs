//! The journal: what makes an acknowledgement true.
//!
//! One sequence of entries over many files, each named by the offset at which it begins. Files are allocated before they are
//! needed, overwritten in place, and used again: see [`Reserve`]. Every entry says up to which offset the journal was synced
//! before it was written, so that recovery tells rot (below a synced offset) from a torn tail. A file begins with where the
//! one before it ends, and with the newest state of every segment, so that files before it can go. Layout:
//! `docs/internals/formats/journal.md`.
//!
//! Invariants:
//! - No offset is ever given to two entries of which one was refused or torn: an entry that could not be written ends its
//!   file.
//! - A file is begun only after all of the one before it is durable, and from then on nothing is written to that one.

use std::collections::BTreeMap;
use std::io as std_io;
use std::sync::Arc;

use bytes::Bytes;
use io::Disk;
use units::SegmentId;
use wire_format::Batch;

use crate::error::{ReadError, is_full};
use crate::journal_entry::{
    ENTRY_BYTES_MAX, ENTRY_HEADER_BYTES, EncodedEntry, EntryWriter, FileBeginning, KIND_FILE, KIND_STATE, Meaning,
    entry_header,
};
use crate::journal_files::{FOLDER, JournalFile, JournalFiles, Location, file_name, has_pieces};
use crate::lock::Ranked;
use crate::reserve::{NextFile, Reserve};

/// No segment: the beginning of a file belongs to none.
pub(crate) const NO_SEGMENT: SegmentId = SegmentId::from_bytes([0; 16]);

/// Why nothing more was journaled.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    /// There is no room; what was journaled before is unharmed, and appending works again when there is.
    #[error("the disk is full")]
    DiskFull,
    /// A sync failed: nobody knows what of the journal is durable, so it is closed until the node starts again.
    #[error("a sync of the journal failed ({0}): it is closed until the node is restarted")]
    Closed(String),
    /// The write failed.
    #[error("the journal cannot be written: {0}")]
    Write(String),
}

impl From<ReadError> for AppendError {
    fn from(error: ReadError) -> AppendError {
        match error {
            ReadError::DiskFull { .. } => AppendError::DiskFull,
            error => AppendError::Write(error.to_string()),
        }
    }
}

impl From<AppendError> for ReadError {
    fn from(error: AppendError) -> ReadError {
        let (file, what) = (FOLDER.to_owned(), error.to_string());
        match error {
            AppendError::DiskFull => ReadError::DiskFull { file },
            _ => ReadError::Io { file, what },
        }
    }
}

/// A batch that was appended: whose, where, and what.
pub(crate) type Appended = (SegmentId, u64, Arc<Batch>);

/// Where a journal goes on.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct JournalEnd {
    /// Start of the last file; it is not written to any more.
    pub(crate) start: u64,
    /// Where it ends: everything below is durable. Zero: there is no file.
    pub(crate) end: u64,
    /// Where the next file may begin: no file has had this start in any of its lives.
    pub(crate) next_start: u64,
}

/// The journal's end. The thread that holds it may be writing or syncing; what others need to know is in [`JournalFiles`].
pub(crate) struct Journal {
    disk: Arc<dyn Disk>,
    file_bytes: u64,
    reserve: Arc<Reserve>,
    files: Arc<Ranked<JournalFiles>>,
    /// Start of the file that is written.
    current: u64,
    /// Bytes of it that are allocated.
    allocated: u64,
    /// It takes nothing more: what was refused stands in it, or the next one may already name its end.
    sealed: bool,
    /// Where the next file will begin: the file that is written has room up to here.
    pub(crate) next_start: u64,
    /// The next file, if it was taken from the reserve and could not be begun yet.
    next: Option<NextFile>,
    /// Where the next entry goes.
    pub(crate) end: u64,
    /// Everything below is durable.
    pub(crate) synced: u64,
    pub(crate) states: BTreeMap<SegmentId, Bytes>,
    unsynced: Vec<Appended>,
}

impl Journal {
    /// A journal that goes on after `tail` with a new file.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        file_bytes: u64,
        reserve: Arc<Reserve>,
        files: Arc<Ranked<JournalFiles>>,
        tail: JournalEnd,
        states: BTreeMap<SegmentId, Bytes>,
    ) -> Journal {
        Journal {
            disk,
            file_bytes,
            reserve,
            files,
            current: tail.start,
            allocated: 0,
            sealed: true,
            next_start: tail.next_start,
            next: None,
            end: tail.end,
            synced: tail.end,
            states,
            unsynced: Vec::new(),
        }
    }

    /// The journal's invariants: every step that succeeds ends here.
    fn check(&self) {
        assert!(self.synced <= self.end, "only what is written is synced");
        if self.sealed {
            return;
        }
        assert!(self.end <= self.next_start, "no offset is given out twice");
        assert!(
            self.end <= self.current + self.allocated,
            "entries go to allocated bytes"
        );
        if cfg!(test) || units::checks::are_thorough() {
            let files = &self.files.lock().files;
            let last = files.last_key_value().map(|(start, file)| (*start, start + file.bytes));
            assert_eq!(
                last,
                Some((self.current, self.end)),
                "the last file ends where the journal does"
            );
            assert!(
                files
                    .iter()
                    .is_sorted_by(|(start, file), (next, _)| **start + file.bytes <= **next),
                "files do not overlap"
            );
            assert!(
                self.unsynced.is_sorted_by_key(|(_, offset, _)| *offset),
                "batches are handed over in order"
            );
        }
    }

    fn require_open(&self) -> Result<(), AppendError> {
        match &self.files.lock().closed {
            Some(reason) => Err(AppendError::Closed(reason.clone())),
            None => Ok(()),
        }
    }

    /// Writes the entries behind each other. On an error none of them counts.
    pub(crate) fn append(&mut self, entries: &[EncodedEntry]) -> Result<(), AppendError> {
        self.require_open()?;
        let long = entries.iter().map(EncodedEntry::journaled_bytes);
        if let Some(bytes) = long.clone().find(|bytes| ENTRY_BYTES_MAX < *bytes) {
            return Err(AppendError::Write(format!("an entry of {bytes} bytes is too long")));
        }
        let bytes: usize = long.sum();
        if self.sealed || self.next_start < self.end + bytes as u64 {
            self.begin_file(bytes as u64)?;
        }
        self.allocate(self.end + bytes as u64 - self.current)?;
        let begin = self.end;
        self.write(entries)?;
        let mut files = self.files.lock();
        let mut offset = begin;
        for entry in entries {
            offset += entry.journaled_bytes() as u64;
            let (segment, payload) = (entry.segment, &entry.payload);
            let offset = offset - payload.len() as u64;
            let location = |arrival| Location {
                offset,
                bytes: payload.len() as u32,
                kind: entry.kind,
                arrival,
            };
            match entry.meaning {
                Meaning::Batch(ref batch) => {
                    files.note_batch(segment, batch.position(), location(offset), has_pieces(batch));
                    self.unsynced.push((segment, offset, batch.clone()));
                }
                Meaning::Relocated {
                    position,
                    arrival,
                    has_pieces,
                } => files.note_batch(segment, position, location(arrival), has_pieces),
                // As long as older files have a state of a removed segment, the file with its removal is there, too.
                Meaning::State if payload.is_empty() => drop(self.states.remove(&segment)),
                Meaning::State => drop(self.states.insert(segment, payload.clone())),
                Meaning::Filler => {}
            }
        }
        drop(files);
        if self.next.is_none() && self.current.midpoint(self.next_start) <= self.end {
            self.reserve.want(self.next_start);
        }
        self.check();
        Ok(())
    }

    /// Makes sure that the file that is written has so many bytes.
    fn allocate(&mut self, needed: u64) -> Result<(), AppendError> {
        if self.allocated < needed {
            let extended = self.reserve.extend(&file_name(self.current), self.allocated, needed);
            self.allocated = extended.map_err(|error| refused(&error))?;
        }
        Ok(())
    }

    /// Writes entries from where their bytes lie.
    fn write(&mut self, entries: &[EncodedEntry]) -> Result<(), AppendError> {
        let mut end = self.end;
        let headers = entries.iter().map(|entry| {
            let header = entry_header(end, self.synced, entry.kind, entry.segment, &entry.payload);
            end += entry.journaled_bytes() as u64;
            header
        });
        let headers: Vec<_> = headers.collect();
        let payloads = entries.iter().map(|entry| &entry.payload[..]);
        let parts: Vec<&[u8]> = headers
            .iter()
            .zip(payloads)
            .flat_map(|(header, payload)| [&header[..], payload])
            .collect();
        let written = self
            .disk
            .write_log_at(&file_name(self.current), self.end - self.current, &parts);
        if let Err(error) = written {
            // What is refused must never come back behind what is accepted later. What was synced before stays durable, also if the
            // disk makes log durable with the write, and could not.
            self.sealed = true;
            return Err(refused(&error));
        }
        self.end = end;
        self.files.lock().files.entry(self.current).or_default().bytes = self.end - self.current;
        Ok(())
    }

    /// Begins a file with the newest state of every segment, and room for `bytes` more. The file before it must be durable
    /// first: what recovery finds in a later file proves that everything before was synced.
    pub(crate) fn begin_file(&mut self, bytes: u64) -> Result<(), AppendError> {
        self.sync()?;
        let start = self.next_start;
        let states_bytes: usize = self.states.values().map(|state| ENTRY_HEADER_BYTES + state.len()).sum();
        let mut out = EntryWriter::new(start, self.synced, states_bytes);
        let beginning = FileBeginning {
            previous_start: self.current,
            previous_end: self.end,
        };
        out.push(KIND_FILE, NO_SEGMENT, &beginning.encode());
        for (segment, state) in &self.states {
            out.push(KIND_STATE, *segment, state);
        }
        let needed = out.bytes.len() as u64 + bytes;
        let allocated = self.next_file(needed)?;
        // The new file may say from now on where this one ends. If it cannot be written, the same bytes are tried again:
        // nothing can change the states before.
        self.sealed = true;
        let written = self.disk.write_log_at(&file_name(start), 0, &[&out.bytes]);
        written.map_err(|error| refused(&error))?;
        let file = JournalFile {
            bytes: out.bytes.len() as u64,
            ..JournalFile::default()
        };
        self.files.lock().files.insert(start, file);
        self.next = None;
        self.current = start;
        self.allocated = allocated;
        self.next_start = start + self.file_bytes.max(needed);
        self.end = out.end();
        self.sealed = false;
        self.check();
        Ok(())
    }

    /// Goes on with a file that has nothing but the states, and cuts it off behind them: a start that finds it reads no more. What
    /// is appended after all gets another one.
    pub(crate) fn rest(&mut self) -> Result<(), AppendError> {
        self.begin_file(0)?;
        self.sync()?;
        self.sealed = true;
        let cut_off = self.disk.truncate(&file_name(self.current), self.end - self.current);
        cut_off.map_err(|error| refused(&error))
    }

    /// If the file that begins here is written to, goes on with another one. Then it has no newest state of any segment.
    pub(crate) fn leave(&mut self, start: u64) -> Result<(), AppendError> {
        self.require_open()?;
        if self.current == start {
            self.begin_file(0)?;
            self.sync()?;
        }
        self.check();
        Ok(())
    }

    /// Goes on with a file that starts at or above this offset.
    pub(crate) fn leave_all_below(&mut self, offset: u64) -> Result<(), AppendError> {
        while self.current < offset {
            self.leave(self.current)?;
        }
        Ok(())
    }

    /// Makes sure that the next file is there, has so many bytes, and that its name is durable. Answers with how many it has.
    fn next_file(&mut self, needed: u64) -> Result<u64, AppendError> {
        let start = self.next_start;
        let mut next = match self.next {
            Some(next) => next,
            None => self.reserve.take(start).map_err(|error| refused(&error))?,
        };
        self.next = Some(next);
        if next.allocated < needed {
            let extended = self.reserve.extend(&file_name(start), next.allocated, needed);
            next.allocated = extended.map_err(|error| refused(&error))?;
        }
        if !next.named {
            self.disk.sync_names(FOLDER).map_err(|error| self.close(&error))?;
            next.named = true;
        }
        self.next = Some(next);
        Ok(next.allocated)
    }

    fn close(&mut self, error: &std_io::Error) -> AppendError {
        let reason = error.to_string();
        self.files.lock().closed = Some(reason.clone());
        AppendError::Closed(reason)
    }

    /// Makes everything appended durable.
    pub(crate) fn sync(&mut self) -> Result<(), AppendError> {
        self.require_open()?;
        if self.synced == self.end {
            return Ok(());
        }
        let end = self.end;
        if let Err(error) = self.disk.sync(&file_name(self.current)) {
            return Err(self.close(&error));
        }
        self.synced = end;
        if let Some(file) = self.files.lock().files.get_mut(&self.current) {
            file.begun = true;
        }
        self.check();
        Ok(())
    }

    /// The batches that syncs have made durable since this was last asked.
    pub(crate) fn take_synced(&mut self) -> Vec<Appended> {
        let synced = self.synced;
        let durable = self.unsynced.partition_point(|(_, offset, _)| *offset < synced);
        self.unsynced.drain(..durable).collect()
    }
}

fn refused(error: &std_io::Error) -> AppendError {
    if is_full(error) {
        AppendError::DiskFull
    } else {
        AppendError::Write(error.to_string())
    }
}
