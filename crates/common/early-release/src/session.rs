//! The early commits on which one session may depend.

use crate::config::WAITS_MAX;
use crate::{Marks, Tables};

/// One session's part. A method that returns a position asks its caller to wait until that position is durable.
#[derive(Debug)]
pub struct Session {
    /// The tables that the transaction may have read, which includes those that it has written.
    pub used: Tables,
    /// The tables that the transaction may have written.
    pub written: Tables,
    /// Covers the commits that the session's earlier transactions may have read.
    inherited: u64,
    waits_count: u32,
    is_suspending: bool,
}

impl Session {
    /// A session that has read nothing.
    pub const NEW: Session = Session {
        used: Tables::NONE,
        written: Tables::NONE,
        inherited: 0,
        waits_count: 0,
        is_suspending: false,
    };

    /// The position that has to be durable before the session's results leave the server, unless it is durable already.
    #[inline]
    pub fn dependency(&self, marks: &Marks, durable: u64) -> Option<u64> {
        (durable < marks.latest())
            .then(|| marks.latest_of(&self.used).max(self.inherited))
            .filter(|needed| durable < *needed)
    }

    /// The transaction is about to wait for its [`Session::dependency`]. One that does so too often suspends early release.
    pub fn note_wait(&mut self, marks: &Marks) {
        self.waits_count += 1;
        if WAITS_MAX < self.waits_count {
            self.suspend(marks);
        }
    }

    /// Lets no further commit become visible early until [`Session::resume`], and returns the position of those that already are.
    pub fn suspend(&mut self, marks: &Marks) -> u64 {
        if !std::mem::replace(&mut self.is_suspending, true) {
            marks.suspend();
        }
        marks.latest()
    }

    /// Whether this session has suspended early release.
    pub fn is_suspending(&self) -> bool {
        self.is_suspending
    }

    /// Ends this session's suspension, if it has one.
    #[inline]
    pub fn resume(&mut self, marks: &Marks) {
        if std::mem::take(&mut self.is_suspending) {
            marks.resume();
        }
    }

    /// The transaction reads no more, so that later commits do not concern it. Returns the tables that it has written.
    #[inline]
    pub fn end_reading(&mut self, marks: &Marks, durable: u64) -> Tables {
        self.inherited = self.dependency(marks, durable).unwrap_or(0);
        (self.used, self.waits_count) = (Tables::NONE, 0);
        std::mem::replace(&mut self.written, Tables::NONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(number: u64) -> Tables {
        let mut tables = Tables::NONE;
        tables.add(number);
        tables
    }

    fn reader_of(number: u64) -> Session {
        let mut session = Session::NEW;
        session.used.add(number);
        session
    }

    #[test]
    fn a_session_depends_on_the_commits_of_its_tables_until_they_are_durable() {
        let marks = &Marks::default();
        assert!(marks.try_release(&table(1), 20) && marks.try_release(&table(2), 30));
        assert_eq!(reader_of(1).dependency(marks, 19), Some(20));
        assert_eq!(reader_of(1).dependency(marks, 20), None);
        assert_eq!(reader_of(3).dependency(marks, 0), None);
    }

    #[test]
    fn a_dependency_outlasts_its_transaction_but_grows_no_more() {
        let (marks, mut session) = (&Marks::default(), reader_of(1));
        assert!(marks.try_release(&table(1), 20));
        session.end_reading(marks, 10);
        assert!(marks.try_release(&table(1), 30));
        session.end_reading(marks, 10);
        assert_eq!(session.dependency(marks, 10), Some(20));
    }

    #[test]
    fn a_transaction_that_keeps_waiting_suspends_early_release() {
        let (marks, mut session) = (&Marks::default(), reader_of(1));
        for position in 1..=u64::from(WAITS_MAX) + 1 {
            assert!(marks.try_release(&table(1), position));
            session.note_wait(marks);
        }
        assert!(!marks.try_release(&table(2), 50));
        assert_eq!(session.suspend(marks), u64::from(WAITS_MAX) + 1);
        session.resume(marks);
        assert!(marks.try_release(&table(2), 50));
    }
}
