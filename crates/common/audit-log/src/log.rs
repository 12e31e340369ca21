//! Appending to the chain. A writer keeps nothing between two calls: it locks the folder and finds the head in the last file.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use crate::config::file_bytes_max;
use crate::entry::{Entry, Kind};
use crate::files::{Locked, LogFile};
use crate::line::Head;
use crate::state::State;

const DAY_SECONDS: i64 = 24 * 3600;

/// The audit log in a folder.
#[derive(Clone, Debug)]
pub struct Log {
    folder: PathBuf,
}

impl Log {
    /// The first entry creates the folder.
    pub fn new(folder: PathBuf) -> Log {
        Log { folder }
    }

    /// Where it is.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Its files, oldest first.
    pub fn files(&self) -> io::Result<Vec<LogFile>> {
        LogFile::list(&self.folder)
    }

    /// The total size of its files.
    pub fn bytes(&self) -> io::Result<u64> {
        let bytes = |file: &LogFile| match file.path.metadata() {
            // It has just expired.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
            metadata => Ok(metadata?.len()),
        };
        self.files()?.iter().map(bytes).sum()
    }

    /// Its counters.
    pub fn state(&self) -> io::Result<State> {
        State::read(&self.folder)
    }

    /// Counts entries that were not written. The next successful [`Log::append`] of any process reports them.
    pub fn count_lost(&self, count: u64) -> io::Result<()> {
        State::update(&self.folder, |state| {
            state.lost_count = state.lost_count.saturating_add(count)
        })
    }

    /// Appends all of the entries or none, without a sync. It first reports lost entries and removes an incomplete last line.
    pub fn append(&self, entries: &[Entry]) -> io::Result<()> {
        let _lock = self.lock()?;
        let (files, state) = (self.files()?, self.state()?);
        let (mut head, torn_bytes) = end_of(&files)?;
        let mut notices = Vec::new();
        if let Some(last) = files.last().filter(|_| torn_bytes != 0) {
            let file = open(last)?;
            file.set_len(file.metadata()?.len().saturating_sub(torn_bytes))?;
            let detail = format!("removed an incomplete line of {torn_bytes} bytes");
            notices.push(Entry::of_log("repair", torn_bytes).detail(detail));
        }
        let lost_count = state.lost_count.saturating_sub(state.reported_count);
        if lost_count != 0 {
            notices.push(Entry::of_log("lose", lost_count).failed(format!("{lost_count} entries were not written")));
        }
        if notices.is_empty() && entries.is_empty() {
            return Ok(());
        }
        // The entry that announces an expiry must fit into a full log.
        let is_exempt = !entries.is_empty() && entries.iter().all(|entry| entry.kind == Kind::Log);
        let mut file = self.file_for(files.last(), &head, state.log_bytes_max, is_exempt)?;
        let lines: String = notices.iter().chain(entries).map(|entry| head.extend(entry)).collect();
        let length = file.metadata()?.len();
        if let Err(error) = file.write_all(lines.as_bytes()) {
            return file.set_len(length).and(Err(error));
        }
        if lost_count != 0
            && let Err(error) = State::update(&self.folder, |stored| stored.reported_count = state.lost_count)
        {
            tracing::warn!(%error, "audit.count: the lost entries will be reported again");
        }
        Ok(())
    }

    /// The last entry. It may not be durable yet.
    pub fn head(&self) -> io::Result<Head> {
        let _lock = self.lock()?;
        Ok(end_of(&self.files()?)?.0)
    }

    /// Makes all entries durable. Older files were synced before their successors were created.
    pub fn sync(&self) -> io::Result<()> {
        self.files()?
            .last()
            .map_or(Ok(()), |last| File::open(&last.path)?.sync_data())
    }

    /// Moves all entries to a new subfolder, and returns its path. The next entry begins a new chain.
    pub fn archive(&self) -> io::Result<PathBuf> {
        let Locked(folder) = self.lock()?;
        let archive = self
            .folder
            .join(format!("archive-{}", Timestamp::now().as_millisecond()));
        DirBuilder::new().mode(0o700).create(&archive)?;
        for file in self.files()? {
            fs::rename(&file.path, archive.join(file.path.file_name().unwrap_or_default()))?;
        }
        File::open(&archive)?.sync_all()?;
        folder.sync_all()?;
        Ok(archive)
    }

    pub(crate) fn lock(&self) -> io::Result<Locked> {
        match DirBuilder::new().mode(0o700).create(&self.folder) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => {
                created?;
                State::update(&self.folder, |_| {})?;
                File::open(self.folder.join(".."))?.sync_all()?;
            }
        }
        Locked::acquire(File::open(&self.folder)?)
    }

    /// Opens the last file, or begins a new one if that is full or of another day.
    fn file_for(&self, last: Option<&LogFile>, head: &Head, log_bytes_max: u64, is_exempt: bool) -> io::Result<File> {
        if let Some(last) = last {
            let file = open(last)?;
            let metadata = file.metadata()?;
            let is_of_today = metadata.mtime() / DAY_SECONDS == Timestamp::now().as_second() / DAY_SECONDS;
            let has_no_entry = head.sequence < last.first_sequence;
            if has_no_entry || (is_of_today && metadata.len() < file_bytes_max(log_bytes_max)) {
                return Ok(file);
            }
            // Only the agent deletes files, and the log must not fill the disk while it cannot.
            if !is_exempt && log_bytes_max.saturating_mul(2) <= self.bytes()? {
                return Err(io::Error::new(
                    ErrorKind::QuotaExceeded,
                    "the audit log has twice its maximum size",
                ));
            }
            file.sync_data()?;
        }
        let file = open(&LogFile::new(&self.folder, head.sequence + 1))?;
        File::open(&self.folder)?.sync_all()?;
        Ok(file)
    }
}

fn open(file: &LogFile) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(&file.path)
}

/// The last entry, and the length of an incomplete line after it. Damaged lines are passed over, and stay for verification to find.
fn end_of(files: &[LogFile]) -> io::Result<(Head, u64)> {
    let mut last_torn_bytes = None;
    for file in files.iter().rev() {
        let (head, torn_bytes) = file.tail(|line| Some(line.head()))?;
        let torn_bytes = *last_torn_bytes.get_or_insert(torn_bytes);
        if let Some(head) = head {
            return Ok((head, torn_bytes));
        }
    }
    Ok((Head::default(), last_torn_bytes.unwrap_or(0)))
}
