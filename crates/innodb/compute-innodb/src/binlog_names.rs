//! The names of binlog files after a backtrack, a clone or a restore.
//!
//! Invariant: a fork uses no name that a replica of another timeline might ask for.

use std::io;
use std::path::Path;

use volume::{FirstStart, ForkKind};

use crate::directory::Directory;
use crate::local::make_file;

/// A clone or a restore cannot know which file numbers its source will use. It counts the seconds since this time, 2025-01-01.
const NUMBERING_START_SECONDS: u64 = 1_735_689_600;
/// The servers' numbers end at 2^31. One near that comes from a reset to such a number, and a backtrack has to be able to undo it.
const CONTINUED_NUMBER_MAX: u32 = 2_000_000_000;

/// The number of a binlog or a relay log, if this path is like theirs.
pub(crate) fn file_number(path: &[u8]) -> Option<u32> {
    let (name, number) = str::from_utf8(path).ok()?.rsplit_once('.')?;
    number
        .parse()
        .ok()
        .filter(|_| !name.contains('/') && name != "aria_log")
}

/// The highest number that a binlog file has had.
pub fn last_binlog_number(directory: &Directory, first_start: Option<FirstStart>) -> u32 {
    let abandoned = first_start.and_then(|first_start| first_start.identifier_counter);
    directory
        .below(b"")
        .filter_map(|(path, _)| file_number(path))
        .chain(abandoned)
        .filter(|number| *number <= CONTINUED_NUMBER_MAX)
        .max()
        .unwrap_or(0)
}

/// The files with which the binlog of a fork begins.
pub struct ForkedBinlog {
    name: String,
    /// No file with this number or a lower one belongs to the fork.
    skipped_number: u64,
}

impl ForkedBinlog {
    /// For files with this name before their numbers.
    pub fn new(name: String, directory: &Directory, first_start: FirstStart, now_us: u64) -> ForkedBinlog {
        let by_clock = match first_start.kind {
            ForkKind::Backtrack | ForkKind::Detachment => 0,
            _ => (now_us / 1_000_000).saturating_sub(NUMBERING_START_SECONDS),
        };
        ForkedBinlog {
            name,
            skipped_number: by_clock.max(last_binlog_number(directory, Some(first_start)).into()) + 1,
        }
    }

    /// The fork's first file is that with 1.
    pub fn file(&self, count: u64) -> String {
        format!("{}.{:06}", self.name, self.skipped_number + count)
    }

    /// A server continues after the highest number that it finds in its `data` directory. This file never reaches the volume.
    pub fn skip_earlier_numbers(&self, data: &Path) -> io::Result<()> {
        make_file(&data.join(self.file(0))).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binlog_numbers_continue_after_those_of_both_timelines() {
        let mut directory = Directory::default();
        for path in [
            "bin.000007",
            "bin.index",
            "old.2147483647",
            "aria_log.00000090",
            "shop/t.000099",
        ] {
            directory.made(path.as_bytes(), false);
        }
        let after = |counter| {
            Some(FirstStart {
                kind: ForkKind::Backtrack,
                identifier_counter: Some(counter),
            })
        };
        assert_eq!(last_binlog_number(&directory, None), 7);
        assert_eq!(last_binlog_number(&directory, after(12)), 12);
        assert_eq!(last_binlog_number(&directory, after(3)), 7);
    }
}
