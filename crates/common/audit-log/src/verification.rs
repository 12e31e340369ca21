//! Checks the chain against itself, and against what is known of it elsewhere.

use std::io::{self, ErrorKind};
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::files::{LogFile, is_torn};
use crate::line::{Head, Line};
use crate::log::Log;
use crate::retention;

/// How often verification starts again because a file expired while it ran.
const ATTEMPTS_MAX: usize = 5;

/// What is known of a chain from outside its files.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Anchors {
    /// Earlier heads, all of which the chain must contain.
    pub heads: Vec<Head>,
    /// The last entry whose deletion was permitted. Without it, the chain's own announcements are believed.
    pub expired_sequence: Option<u64>,
}

/// What is wrong with an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Problem {
    /// The line is not an entry.
    #[error("is malformed: the line was damaged or inserted")]
    Malformed,
    /// Its content does not have its hash.
    #[error("was changed: it does not match its hash")]
    Changed,
    /// Another entry is in its place.
    #[error("is not in its place, where entry {0} is: entries were removed, inserted or reordered")]
    Displaced(u64),
    /// The next entry names another hash.
    #[error("was replaced: the next entry does not contain its hash")]
    Replaced,
    /// No file begins with it.
    #[error("is missing: a file was removed, renamed or truncated")]
    MissingFile,
    /// The chain ends before an anchor.
    #[error("is missing: the log was truncated, and had at least {0} entries")]
    Truncated(u64),
    /// Its hash is not that of an anchor.
    #[error("does not match its anchor: the chain was rewritten at or before it")]
    Rewritten,
    /// An anchor names it, but it was deleted.
    #[error("has expired, so its saved hash proves nothing")]
    Expired,
}

/// The first bad entry of a chain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("entry {sequence} {problem}")]
pub struct Fault {
    /// Its number.
    pub sequence: u64,
    /// What is wrong with it.
    pub problem: Problem,
}

/// An intact chain.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Verified {
    /// The number of its oldest entry.
    pub first_sequence: u64,
    /// Its newest entry.
    pub head: Head,
}

/// Follows a chain line by line. It reads no file.
#[derive(Debug)]
pub struct Verifier<'a> {
    anchors: &'a Anchors,
    first_sequence: u64,
    head: Head,
    /// The last entry whose deletion the chain has announced.
    announced_sequence: u64,
}

impl Problem {
    fn at<T>(self, sequence: u64) -> Result<T, Fault> {
        Err(Fault {
            sequence,
            problem: self,
        })
    }
}

impl<'a> Verifier<'a> {
    /// For a chain whose oldest file begins with this entry.
    pub fn new(first_sequence: u64, anchors: &'a Anchors) -> Verifier<'a> {
        let first_sequence = first_sequence.max(1);
        Verifier {
            anchors,
            first_sequence,
            head: Head {
                sequence: first_sequence - 1,
                ..Head::default()
            },
            announced_sequence: 0,
        }
    }

    /// Checks the next line.
    pub fn check_line(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let sequence = self.head.sequence + 1;
        let Some(line) = Line::parse(bytes) else {
            return Problem::Malformed.at(sequence);
        };
        if !line.matches_its_hash() {
            return Problem::Changed.at(sequence);
        }
        if line.sequence != sequence {
            return Problem::Displaced(line.sequence).at(sequence);
        }
        if self.first_sequence < sequence && line.previous != self.head.hash {
            return Problem::Replaced.at(sequence - 1);
        }
        // The oldest entry also vouches for the last one that has expired.
        for (sequence, hash) in [(sequence - 1, line.previous), (sequence, line.hash)] {
            if self
                .anchors
                .heads
                .iter()
                .any(|head| head.sequence == sequence && head.hash != hash)
            {
                return Problem::Rewritten.at(sequence);
            }
        }
        self.announced_sequence = self.announced_sequence.max(retention::announced_by(&line).unwrap_or(0));
        self.head = line.head();
        Ok(())
    }

    /// Checks both ends of the chain, after its last line.
    pub fn finish(self) -> Result<Verified, Fault> {
        let absent_sequence = self.first_sequence - 1;
        let expired_sequence = self
            .announced_sequence
            .min(self.anchors.expired_sequence.unwrap_or(u64::MAX));
        if expired_sequence < absent_sequence {
            return Problem::MissingFile.at(expired_sequence + 1);
        }
        for head in &self.anchors.heads {
            if self.head.sequence < head.sequence {
                return Problem::Truncated(head.sequence).at(self.head.sequence + 1);
            }
            if (1..absent_sequence).contains(&head.sequence) {
                return Problem::Expired.at(head.sequence);
            }
        }
        Ok(Verified {
            first_sequence: self.first_sequence,
            head: self.head,
        })
    }

    /// Checks the lines of these files, from the verifier's first entry on.
    fn check_files(mut self, files: &[LogFile]) -> io::Result<Result<Verified, Fault>> {
        for (index, file) in files.iter().enumerate() {
            let next_sequence = self.head.sequence + 1;
            if index != 0 && file.first_sequence != next_sequence {
                return Ok(Problem::MissingFile.at(next_sequence));
            }
            let mut skipped = file.first_sequence.max(1)..next_sequence;
            let fault = file.read(0, |line| {
                if skipped.next().is_some() || (index + 1 == files.len() && is_torn(line)) {
                    return ControlFlow::Continue(());
                }
                self.check_line(line)
                    .map_or_else(ControlFlow::Break, ControlFlow::Continue)
            })?;
            if let Some(fault) = fault {
                return Ok(Err(fault));
            }
        }
        Ok(self.finish())
    }
}

impl Log {
    /// Checks all entries. It takes no lock, and ignores an incomplete last line.
    pub fn verify(&self, anchors: &Anchors) -> io::Result<Result<Verified, Fault>> {
        for _ in 0..ATTEMPTS_MAX {
            let files = self.files()?;
            let first_sequence = files.first().map_or(1, |file| file.first_sequence);
            match Verifier::new(first_sequence, anchors).check_files(&files) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                verified => return verified,
            }
        }
        Err(io::Error::other("files keep disappearing while they are verified"))
    }

    /// Checks only that the chain leads from an earlier head to a later one.
    pub fn verify_between(&self, earlier: &Head, later: &Head) -> io::Result<Result<(), Fault>> {
        let (files, first_sequence) = (self.files()?, earlier.sequence.max(1));
        let Some(start) = files
            .iter()
            .rposition(|file| file.first_sequence <= earlier.sequence + 1)
        else {
            return Ok(Problem::MissingFile.at(first_sequence));
        };
        if later.sequence < earlier.sequence {
            return Ok(Problem::Truncated(earlier.sequence).at(later.sequence + 1));
        }
        let anchors = Anchors {
            heads: vec![earlier.clone(), later.clone()],
            expired_sequence: None,
        };
        let verifier = Verifier {
            announced_sequence: earlier.sequence,
            ..Verifier::new(first_sequence.max(files[start].first_sequence), &anchors)
        };
        Ok(verifier.check_files(&files[start..])?.map(drop))
    }
}
