//! Early release in a server with group commit, where one thread may sync the log for all transactions that are committing.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::config::{STALL_TIMEOUT, TABLE_CLASSES_COUNT};
use crate::{Marks, Tables};

/// The transactions that are committing, and the tables on which others wait for row locks.
///
/// The thread that syncs does not know whose log it has written, so a release applies to all members. A member that the sync does not
/// cover only gets its marks too early, and waits for a later sync as usual.
pub struct Group {
    members: BTreeMap<u64, Member>,
    waiters_count: usize,
    waiters_counts_of_classes: [u32; TABLE_CLASSES_COUNT],
    /// The first release that was not known to be durable at the last one.
    pending: Option<LogSync>,
    released_count: u64,
}

struct Member {
    written: Tables,
    /// The position of its latest release, or zero.
    position: u64,
}

/// A sync of the log.
#[derive(Clone, Copy)]
pub struct LogSync {
    /// The position that it makes durable.
    pub position: u64,
    /// When it began.
    pub began: Duration,
}

impl Group {
    /// A group without members and waiters.
    pub const EMPTY: Group = Group {
        members: BTreeMap::new(),
        waiters_count: 0,
        waiters_counts_of_classes: [0; TABLE_CLASSES_COUNT],
        pending: None,
        released_count: 0,
    };

    /// A transaction is about to write the log record that decides its commit.
    pub fn join(&mut self, session: u64, written: Tables) {
        self.members.insert(session, Member { written, position: 0 });
    }

    /// The sync that covers that record has returned. The commit is acknowledged once the returned position is durable.
    pub fn leave(&mut self, session: u64) -> u64 {
        self.members.remove(&session).map_or(0, |member| member.position)
    }

    /// A transaction that would gain from an early release waits for a row of one of these tables.
    pub fn begin_lock_wait(&mut self, tables: &Tables) {
        self.waiters_count += 1;
        (tables.classes()).for_each(|class| self.waiters_counts_of_classes[class] += 1);
    }

    /// That wait has ended. The tables must be the same.
    pub fn end_lock_wait(&mut self, tables: &Tables) {
        self.waiters_count -= 1;
        (tables.classes()).for_each(|class| self.waiters_counts_of_classes[class] -= 1);
    }

    /// Whether a member may hold a lock that another transaction waits for.
    pub fn is_awaited(&self) -> bool {
        let mut classes = self.members.values().flat_map(|member| member.written.classes());
        self.waiters_count != 0 && classes.any(|class| self.waiters_counts_of_classes[class] != 0)
    }

    /// Marks the members' tables, and returns whether the sync may return before it is durable. A change of one of the `linked` tables
    /// may change the others, or be read on their behalf.
    pub fn try_release(&mut self, marks: &Marks, linked: &Tables, sync: LogSync, durable: u64, now: Duration) -> bool {
        self.pending.take_if(|pending| pending.position <= durable);
        let oldest = self.pending.unwrap_or(sync);
        let mut written = Tables::NONE;
        (self.members.values()).for_each(|member| written.add_all(&member.written));
        if written.overlaps(linked) {
            written.add_all(linked);
        }
        if oldest.began + STALL_TIMEOUT < now || !marks.try_release(&written, sync.position) {
            return false;
        }
        self.pending = Some(oldest);
        for member in self.members.values_mut() {
            self.released_count += u64::from(member.position == 0);
            member.position = member.position.max(sync.position);
        }
        true
    }

    /// How many commits were members at a release.
    pub fn released_count(&self) -> u64 {
        self.released_count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Session;

    const START: Duration = Duration::ZERO;

    fn tables(numbers: &[u64]) -> Tables {
        let mut tables = Tables::NONE;
        numbers.iter().for_each(|number| tables.add(*number));
        tables
    }

    fn sync(position: u64, began: Duration) -> LogSync {
        LogSync { position, began }
    }

    fn dependency_of_reader(marks: &Marks, table: u64) -> Option<u64> {
        let mut session = Session::NEW;
        session.used.add(table);
        session.dependency(marks, 0)
    }

    #[test]
    fn a_group_is_awaited_while_a_transaction_waits_on_a_table_of_a_member() {
        let mut group = Group::EMPTY;
        group.join(1, tables(&[1]));
        group.begin_lock_wait(&tables(&[2, 3]));
        assert!(!group.is_awaited());
        group.join(2, tables(&[2]));
        assert!(group.is_awaited());
        group.end_lock_wait(&tables(&[2, 3]));
        assert!(!group.is_awaited());
    }

    #[test]
    fn a_release_marks_the_tables_of_all_members_and_those_linked_to_them() {
        let (marks, mut group) = (&Marks::new(), Group::EMPTY);
        group.join(1, tables(&[1]));
        assert!(group.try_release(marks, &tables(&[2, 3]), sync(10, START), 0, START));
        assert_eq!(dependency_of_reader(marks, 3), None);
        group.join(2, tables(&[2]));
        assert!(group.try_release(marks, &tables(&[2, 3]), sync(20, START), 0, START));
        let dependencies = [1, 2, 3, 4].map(|table| dependency_of_reader(marks, table));
        assert_eq!(dependencies, [Some(20), Some(20), Some(20), None]);
        group.join(3, tables(&[1]));
        assert_eq!([1, 2, 3].map(|session| group.leave(session)), [20, 20, 0]);
        assert_eq!(group.released_count(), 2);
    }

    #[test]
    fn the_release_of_an_earlier_sync_does_not_lower_a_members_position() {
        let (marks, mut group) = (&Marks::new(), Group::EMPTY);
        group.join(1, tables(&[1]));
        assert!(group.try_release(marks, &Tables::NONE, sync(20, START), 0, START));
        assert!(group.try_release(marks, &Tables::NONE, sync(10, START), 0, START));
        assert_eq!((group.leave(1), dependency_of_reader(marks, 1)), (20, Some(20)));
    }

    #[test]
    fn nothing_is_released_during_a_suspension_or_a_stall() {
        let (marks, mut group, mut session) = (&Marks::new(), Group::EMPTY, Session::NEW);
        let (late, none) = (2 * STALL_TIMEOUT, &Tables::NONE);
        group.join(1, tables(&[1]));
        session.suspend(marks);
        assert!(!group.try_release(marks, none, sync(10, START), 0, START));
        session.resume(marks);
        assert!(!group.try_release(marks, none, sync(10, START), 0, late));
        assert_eq!(group.leave(1), 0);
        assert!(group.try_release(marks, none, sync(10, START), 0, START));
        assert!(!group.try_release(marks, none, sync(20, late), 9, late));
        assert!(group.try_release(marks, none, sync(20, late), 10, late));
    }
}
