//! The files of the log's folder.

use std::fs::{File, TryLockError};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::config::{LINE_BYTES_MAX, LOCK_TIMEOUT};
use crate::line::Line;

const EXTENSION: &str = ".jsonl";
const LOCK_PAUSE: Duration = Duration::from_millis(2);

/// A file of entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogFile {
    /// The number of its first entry, which is also its name.
    pub first_sequence: u64,
    /// Where it is.
    pub path: PathBuf,
}

impl LogFile {
    pub(crate) fn new(folder: &Path, first_sequence: u64) -> LogFile {
        let path = folder.join(format!("{first_sequence:016}{EXTENSION}"));
        LogFile { first_sequence, path }
    }

    /// The files of a folder, oldest first.
    pub(crate) fn list(folder: &Path) -> io::Result<Vec<LogFile>> {
        let entries = match std::fs::read_dir(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
            let number = name
                .to_str()
                .and_then(|name| name.strip_suffix(EXTENSION)?.parse().ok());
            files.extend(number.map(|first_sequence| LogFile { first_sequence, path }));
        }
        files.sort_by_key(|file| file.first_sequence);
        Ok(files)
    }

    /// Visits each line from `offset` on, with its line break. A line that is too long for an entry comes in pieces.
    pub(crate) fn read<T>(&self, offset: u64, mut visit: impl FnMut(&[u8]) -> ControlFlow<T>) -> io::Result<Option<T>> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(offset))?;
        let (mut reader, mut line) = (BufReader::with_capacity(64 << 10, file), Vec::new());
        while reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? != 0 {
            if let ControlFlow::Break(result) = visit(&line) {
                return Ok(Some(result));
            }
            // Another process may be writing the rest, which must not be mistaken for a line.
            if is_torn(&line) {
                break;
            }
            line.clear();
        }
        Ok(None)
    }

    /// Visits the entries, and skips lines of any other form. A file that has just expired has none.
    pub fn visit(&self, mut visit: impl FnMut(Line<'_>)) -> io::Result<()> {
        let read = self.read::<()>(0, |bytes| {
            Line::parse(bytes).into_iter().for_each(&mut visit);
            ControlFlow::Continue(())
        });
        match read {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns what `decode` makes of the last entry, and the length of an incomplete line at the end.
    pub(crate) fn tail<T>(&self, decode: impl Fn(Line<'_>) -> Option<T>) -> io::Result<(Option<T>, u64)> {
        let length = self.path.metadata()?.len();
        let (mut last, mut torn_bytes) = (None, 0);
        for window in [2 << 10, 2 * LINE_BYTES_MAX, length] {
            torn_bytes = 0;
            self.read::<()>(length.saturating_sub(window), |bytes| {
                last = Line::parse(bytes).and_then(&decode).or(last.take());
                torn_bytes = if bytes.ends_with(b"\n") {
                    0
                } else {
                    torn_bytes + bytes.len() as u64
                };
                ControlFlow::Continue(())
            })?;
            if last.is_some() {
                break;
            }
        }
        Ok((last, torn_bytes))
    }
}

/// Whether the file ends within this line.
pub(crate) fn is_torn(line: &[u8]) -> bool {
    !line.ends_with(b"\n") && (line.len() as u64) < LINE_BYTES_MAX
}

/// An exclusive lock on a file or a folder. The kernel releases it if its process dies.
pub(crate) struct Locked(pub(crate) File);

impl Locked {
    pub(crate) fn acquire(file: File) -> io::Result<Locked> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Locked(file)),
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::WouldBlock) => {
                    return Err(io::Error::new(
                        ErrorKind::TimedOut,
                        "another process holds the audit log's lock",
                    ));
                }
            }
        }
    }
}
