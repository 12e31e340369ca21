//! Reads the log of a daemon on any host.

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// Lists the current and the rotated log files of a daemon, newest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListLogFiles {
    /// The daemon's name, `writer`, or `agent`.
    pub name: String,
}

/// One log file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogFileStatus {
    /// How often it was rotated. The current file has zero.
    pub rotation: u8,
    /// Its size.
    pub bytes: u64,
    /// When it was last written.
    pub written_at: Time,
}

/// Reads up to 1 MiB of a log file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadLog {
    /// The daemon's name, `writer`, or `agent`.
    pub name: String,
    /// The greatest number of lines.
    pub lines: usize,
    /// Which of its files.
    #[serde(default)]
    pub rotation: u8,
    /// Where to begin. Without a position, the last lines are read.
    pub from: Option<LogPosition>,
}

/// A position that stays valid when its file is rotated. The default is the beginning of a file.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub struct LogPosition {
    /// The file's inode number.
    pub file: u64,
    /// The bytes before it.
    pub offset: u64,
}

/// The result of [`ReadLog`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogPortion {
    /// Whole lines, unless one line exceeds the limit.
    pub text: String,
    /// Where the next portion begins.
    pub next: LogPosition,
    /// Whether there is more already.
    pub has_more: bool,
}
