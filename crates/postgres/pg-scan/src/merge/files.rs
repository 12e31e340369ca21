//! The temporary files of a merge, and the points at which its processes meet.

use crate::groups::Word;

/// What is merged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Round {
    /// The arguments of `count(DISTINCT …)`. Without such an aggregate, there is no such round.
    Values,
    /// The groups.
    Groups,
}

/// A temporary file. One that is written is created at its first use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum File {
    /// The one that only this process uses.
    Private,
    /// The one that this process writes for all others.
    Own(Round),
    /// Such a file of any process, after [`Files::exchange`].
    Exchanged(Round, u32),
}

/// What a merge needs of its process. A failure does not return.
pub trait Files {
    /// Whether other processes may take part. Otherwise only the private file is used.
    fn is_shared(&self) -> bool;

    /// Appends to a file, and returns the offset in bytes.
    fn append(&mut self, file: File, words: &[Word]) -> u64;

    /// Reads what has been appended.
    fn read(&mut self, file: File, offset: u64, words: &mut [Word]);

    /// Waits until no process writes its own file of this round any longer. Returns all those files, with their lengths in bytes.
    fn exchange(&mut self, round: Round) -> Vec<(File, u64)>;

    /// The next number of a round, from zero. Each number goes to one process.
    fn claim(&mut self, round: Round) -> usize;
}
