//! The numbers that all writers share. Their file is overwritten in place, which also works when the disk is full.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::config::LOG_BYTES_DEFAULT;
use crate::files::Locked;

const NAME: &str = "state";

/// The counters of a log, and its size limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct State {
    /// Entries that could not be written.
    pub lost_count: u64,
    /// How many of them the chain reports already.
    pub(crate) reported_count: u64,
    /// Refusals that were only counted.
    pub suppressed_count: u64,
    /// The size limit of the retention policy.
    pub(crate) log_bytes_max: u64,
}

impl State {
    pub(crate) fn read(folder: &Path) -> io::Result<State> {
        let bytes = match std::fs::read(folder.join(NAME)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes?,
        };
        let number = |index: usize| bytes.as_chunks().0.get(index).copied().map_or(0, u64::from_le_bytes);
        Ok(State {
            lost_count: number(0),
            reported_count: number(1),
            suppressed_count: number(2),
            log_bytes_max: if number(3) == 0 { LOG_BYTES_DEFAULT } else { number(3) },
        })
    }

    /// The file has its own lock, so a process that could not lock the chain can still count its loss.
    pub(crate) fn update(folder: &Path, change: impl FnOnce(&mut State)) -> io::Result<()> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false).mode(0o600);
        let Locked(file) = Locked::acquire(options.open(folder.join(NAME))?)?;
        let mut state = State::read(folder)?;
        change(&mut state);
        let numbers = [
            state.lost_count,
            state.reported_count,
            state.suppressed_count,
            state.log_bytes_max,
        ];
        file.write_all_at(numbers.map(u64::to_le_bytes).as_flattened(), 0)
    }
}
