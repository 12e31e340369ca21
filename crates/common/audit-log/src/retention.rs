//! Which files are deleted, and the entry that announces it.

use std::io;
use std::time::Duration;

use jiff::Timestamp;

use crate::entry::{Entry, Kind, Time};
use crate::line::Line;
use crate::log::Log;
use crate::state::State;

const ACTION: &str = "expire";

/// How much of the log is kept.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// A file is deleted when its last entry is older.
    pub period: Duration,
    /// The oldest files are deleted early while the log is larger.
    pub bytes_max: u64,
}

/// A deletion that is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Expiry {
    /// All entries up to this number are deleted.
    pub last_sequence: u64,
    /// Some of them are younger than the retention period.
    pub is_early: bool,
}

impl Log {
    /// Publishes the size limit to the writers, and returns the deletion that is due. The last file is always kept.
    pub fn plan_expiry(&self, retention: Retention, now: Timestamp) -> io::Result<Option<Expiry>> {
        if self.state()?.log_bytes_max != retention.bytes_max {
            State::update(self.folder(), |state| state.log_bytes_max = retention.bytes_max)?;
        }
        let oldest_kept = Time::from(now.checked_sub(retention.period).unwrap_or(Timestamp::UNIX_EPOCH));
        let (files, mut bytes, mut expiry) = (self.files()?, self.bytes()?, None::<Expiry>);
        for (file, next) in files.iter().zip(files.iter().skip(1)) {
            let (last, _) = file.tail(|line| line.entry())?;
            let is_old = last.is_none_or(|last| last.time < oldest_kept);
            if !is_old && bytes <= retention.bytes_max {
                break;
            }
            bytes = bytes.saturating_sub(file.path.metadata()?.len());
            expiry = Some(Expiry {
                last_sequence: next.first_sequence.saturating_sub(1),
                is_early: !is_old || expiry.is_some_and(|expiry| expiry.is_early),
            });
        }
        Ok(expiry)
    }

    /// Announces the deletion durably, and then deletes the files.
    pub fn expire(
        &self,
        Expiry {
            last_sequence,
            is_early,
        }: Expiry,
    ) -> io::Result<()> {
        let reason = match is_early {
            true => "the log exceeds its maximum size",
            false => "their retention period has ended",
        };
        let detail = format!("deleted the entries up to {last_sequence}, because {reason}");
        self.append(&[Entry::of_log(ACTION, last_sequence).detail(detail)])?;
        self.sync()?;
        let files = self.files()?;
        for (file, next) in files.iter().zip(files.iter().skip(1)) {
            if next.first_sequence.saturating_sub(1) <= last_sequence {
                let _lock = self.lock()?;
                std::fs::remove_file(&file.path)?;
            }
        }
        Ok(())
    }
}

/// The number of the last deleted entry, if this line announces an expiry.
pub(crate) fn announced_by(line: &Line<'_>) -> Option<u64> {
    let entry = line.text.contains(ACTION).then(|| line.entry())??;
    entry
        .count
        .filter(|_| entry.kind == Kind::Log && entry.action == ACTION)
}
