//! Takes the binlog's events out of the volume's log, and decides whether applying them keeps a reader equal to the writer.
//!
//! Invariant: it returns each group that ends after the reader's position once and in order, until it returns an error.

use innodb_page::PAGE_BYTES;
use innodb_volume::VolumeRecord;

use crate::binlog::{Event, Splitter};
use crate::binlog_state::{self, BinlogState};

/// See the module.
pub struct Follower {
    state: BinlogState,
    splitter: Splitter,
    /// The non-atomic statements of this run up to this number began before the reader's position. It is 0 if all had ended.
    earlier_count: u64,
}

impl Follower {
    /// The splitter has taken the binlog up to the position at which the state was read.
    pub(super) fn new(state: BinlogState, splitter: Splitter) -> Follower {
        Follower {
            state,
            splitter,
            earlier_count: if state.open_count == 0 { 0 } else { state.begun_count },
        }
    }

    /// Appends the events that the next record completes. An error says why only a renewal can go on from here.
    pub(super) fn take(&mut self, record: VolumeRecord<'_>, events: &mut Vec<Event>) -> Result<(), String> {
        match record {
            VolumeRecord::Write { page, bytes, .. } if page.fork == binlog_state::FILE.fork() => {
                self.change(BinlogState::decode(bytes).ok_or("the state of the binlog cannot be read")?)?;
            }
            VolumeRecord::Write { page, at, bytes }
                if self.state.binlog.is_some_and(|file| file.fork() == page.fork) =>
            {
                let offset = u64::from(page.block) * PAGE_BYTES as u64 + at as u64;
                // The server overwrites only the flag that says whether the file is in use.
                if offset < self.splitter.length() && bytes.len() == 1 {
                    return Ok(());
                }
                if offset != self.splitter.length() {
                    return Err("the binlog was not written in order".into());
                }
                for group in self.splitter.push(bytes).map_err(|error| error.to_string())? {
                    let group = group?;
                    if self.earlier_count != 0 && group.iter().any(Event::is_ddl) {
                        return Err("DDL was running at the reader's start, and may have taken effect already".into());
                    }
                    events.extend(group);
                }
            }
            VolumeRecord::Cut(binlog_state::FILE, _) => return Err("the writer has no binlog for readers".into()),
            _ => {}
        }
        Ok(())
    }

    /// The writer's message for the comparison, if the record has one.
    pub(super) fn comparison_message<'a>(record: &VolumeRecord<'a>) -> Option<&'a [u8]> {
        let VolumeRecord::Write { page, bytes, .. } = *record else {
            return None;
        };
        bytes
            .get(binlog_state::BYTES..)
            .filter(|message| page.fork == binlog_state::FILE.fork() && !message.is_empty())
    }

    fn change(&mut self, next: BinlogState) -> Result<(), &'static str> {
        let before = std::mem::replace(&mut self.state, next);
        if (before.run, before.binlog) != (next.run, next.binlog) {
            self.splitter = Splitter::default();
        }
        if before.run != next.run {
            self.earlier_count = 0;
            return match before.open_count {
                0 => Ok(()),
                _ => Err("the writer has ended during a statement that is not atomic"),
            };
        }
        if before.unlogged_count != next.unlogged_count {
            return Err("the writer has made a change that is not in the binlog, or might have another result here");
        }
        if before.binlog.is_some() && next.binlog.is_none() {
            return Err("the binlog was reset");
        }
        if next.open_count < before.open_count && next.last_ended <= self.earlier_count {
            return Err("a statement that was running at the reader's start has ended");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use innodb_messages::Statement::{Began, Ended, Unlogged};
    use innodb_volume::FileId;

    use super::*;
    use crate::binlog::tests::{beginning, ddl, transaction};

    fn write(follower: &mut Follower, file: FileId, at: usize, bytes: &[u8]) -> Result<usize, String> {
        let (page, mut events) = (file.fork().page(0), Vec::new());
        follower
            .take(VolumeRecord::Write { page, at, bytes }, &mut events)
            .map(|()| events.len())
    }

    #[test]
    fn a_transaction_that_a_crash_has_cut_is_dropped() {
        let mut follower = Follower::new(BinlogState::default(), Splitter::default());
        let bytes = [beginning(), transaction(), transaction()].concat();
        for run in 1..=2 {
            let file = FileId::Plain(7);
            let state = BinlogState {
                run,
                binlog: Some(file),
                ..BinlogState::default()
            };
            assert_eq!(write(&mut follower, binlog_state::FILE, 0, &state.encode()), Ok(0));
            assert_eq!(write(&mut follower, FileId::Plain(8), 0, &bytes), Ok(0));
            assert_eq!(write(&mut follower, file, 0, &bytes[..bytes.len() - 1]), Ok(4));
            assert_eq!(write(&mut follower, file, 21, &[0]), Ok(0));
        }
        assert!(write(&mut follower, FileId::Plain(7), bytes.len(), &transaction()).is_err());
    }

    #[test]
    fn no_ddl_is_applied_after_a_start_within_a_statement() {
        for open_count in 0..=1 {
            let (file, start) = (FileId::Plain(7), [beginning(), transaction()].concat());
            let state = BinlogState {
                binlog: Some(file),
                begun_count: 3,
                open_count,
                ..BinlogState::default()
            };
            let mut follower = Follower::new(state, Splitter::default());
            assert_eq!(write(&mut follower, file, 0, &start), Ok(4));
            assert_eq!(write(&mut follower, file, start.len(), &ddl()).is_ok(), open_count == 0);
        }
    }

    #[test]
    fn a_statement_that_spans_the_start_or_a_crash_needs_a_renewal() {
        let follows = |before: &[_], after: &[_], crashes: bool| {
            let mut state = BinlogState::default();
            before.iter().for_each(|statement| state.note(*statement));
            let mut follower = Follower::new(state, Splitter::default());
            let next_run = BinlogState {
                run: 1,
                ..BinlogState::default()
            };
            let states = after.iter().map(|statement| {
                state.note(*statement);
                state
            });
            states
                .chain(crashes.then_some(next_run))
                .all(|state| follower.change(state).is_ok())
        };
        assert!(follows(&[Began, Ended(1)], &[Began, Ended(2)], true));
        assert!(follows(&[Began], &[Began, Ended(2)], false));
        assert!(!follows(&[Began], &[Began, Ended(1)], false));
        assert!(!follows(&[], &[Began], true));
        assert!(!follows(&[], &[Unlogged], false));
    }
}
