//! The transactions that run at a place in the log, and the relations that they lock exclusively.
//!
//! A standby learns them from a checkpoint, and waits for a later one while a transaction has many subtransactions. The writer's
//! instance sees all log of its writer epoch, so it can tell them at any record, in full.
//!
//! Invariant: every transaction below the next one counts as running until a record ends it, also if no record has named it yet.
//!
//! Source: procarray.c (`RecordKnownAssignedTransactionIds`, `ProcArrayApplyXidAssignment`), standby.c (`standby_redo`).

use std::collections::BTreeMap;

use units::Lsn;

use crate::fields::{Fields, u32s};
use crate::kind::RecordError;
use crate::layout::encode_record;
use crate::marks::{FIRST_TRANSACTION, RUNNING_TRANSACTIONS};
use crate::record::DecodedRecord;
use crate::resource_manager::{STANDBY, TRANSACTION};
use crate::transaction::{ASSIGNMENT, Prepare, TransactionEnd, assigned};

/// `XLOG_STANDBY_LOCK`.
const LOCKS: u8 = 0x00;
/// `xl_standby_lock`: transaction, database, relation.
const LOCK_BYTES: usize = 12;
/// More than PostgreSQL can run at once. Only a tool that moves the counter of transactions leaves so many without an end.
const RUNNING_MAX: u64 = 1 << 24;

/// See the module. Transactions are kept with their wraparounds counted in the upper half.
#[derive(Debug)]
pub struct RunningTransactions {
    next: u64,
    /// Runs of transactions, from the key up to the value, exclusive. Subtransactions are among them until they are assigned.
    runs: BTreeMap<u64, u64>,
    /// The subtransactions that were assigned to each transaction.
    assigned: BTreeMap<u64, Vec<u32>>,
    /// The locks of each transaction, as the log has them.
    locks: BTreeMap<u64, Vec<[u8; LOCK_BYTES]>>,
}

impl RunningTransactions {
    /// Behind a shutdown checkpoint, where only prepared transactions run.
    pub fn new<'a>(next: u64, prepared: impl IntoIterator<Item = Prepare<'a>>) -> RunningTransactions {
        let mut running = RunningTransactions {
            next,
            runs: BTreeMap::new(),
            assigned: BTreeMap::new(),
            locks: BTreeMap::new(),
        };
        for prepare in prepared {
            let transaction = running.widened(prepare.transaction);
            running.runs.insert(transaction, transaction + 1);
            running
                .assigned
                .insert(transaction, prepare.subtransactions().collect());
        }
        running
    }

    /// Follows the log over one record, behind which `next` is the next transaction.
    pub fn advance(&mut self, record: &DecodedRecord<'_>, next: u64) -> Result<(), RecordError> {
        if self.next < next {
            self.runs.insert(self.next, next);
            self.next = next;
        }
        match record.header.resource_manager {
            TRANSACTION => self.pass_transaction(record),
            STANDBY => self.pass_standby(record),
            _ => Ok(()),
        }
    }

    fn pass_transaction(&mut self, record: &DecodedRecord<'_>) -> Result<(), RecordError> {
        if let Some(end) = TransactionEnd::of(record)? {
            for ended in end.subtransactions().chain([end.transaction]) {
                let ended = self.widened(ended);
                self.take_out(ended);
                self.assigned.remove(&ended);
                self.locks.remove(&ended);
            }
            return Ok(());
        }
        let kind = record.kind()?;
        for subtransaction in assigned(record, kind)? {
            let top = self.widened(Fields::new(kind, record.data).u32("top-level transaction")?);
            self.take_out(self.widened(subtransaction));
            self.assigned.entry(top).or_default().push(subtransaction);
        }
        Ok(())
    }

    fn pass_standby(&mut self, record: &DecodedRecord<'_>) -> Result<(), RecordError> {
        let mut fields = Fields::new(record.kind()?, record.data);
        match record.operation() {
            LOCKS => {
                let listed = fields.counted(LOCK_BYTES, "locks")?;
                for (holder, lock) in u32s(listed).step_by(3).zip(listed.as_chunks().0) {
                    self.locks.entry(self.widened(holder)).or_default().push(*lock);
                }
            }
            RUNNING_TRANSACTIONS => {
                fields.bytes(16, "counts and next transaction")?;
                let oldest = self.widened(fields.u32("oldest transaction")?);
                self.take_out(oldest.saturating_sub(1));
                self.runs = self.runs.split_off(&oldest);
                self.assigned = self.assigned.split_off(&oldest);
                self.locks = self.locks.split_off(&oldest);
                // PostgreSQL logs every lock again before each of these records.
                for locks in self.locks.values_mut() {
                    locks.sort_unstable();
                    locks.dedup();
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// A transaction that is not beyond the next one, with its wraparounds.
    fn widened(&self, transaction: u32) -> u64 {
        self.next
            .saturating_sub((self.next as u32).wrapping_sub(transaction).into())
    }

    fn take_out(&mut self, transaction: u64) {
        if let Some((&first, &end)) = self.runs.range(..=transaction).next_back()
            && transaction < end
        {
            self.runs.remove(&first);
            let rest = [(first, transaction), (transaction + 1, end)];
            self.runs.extend(rest.into_iter().filter(|(first, end)| first < end));
        }
    }

    fn listed(&self) -> impl Iterator<Item = u32> + '_ {
        let all = self.runs.iter().flat_map(|(first, end)| *first..*end);
        all.map(|wide| wide as u32)
            .filter(|transaction| FIRST_TRANSACTION <= *transaction)
    }

    /// The oldest that runs, or the next one.
    pub fn oldest(&self) -> u32 {
        self.listed().next().unwrap_or(self.next as u32)
    }

    /// Records that tell a standby all of it, still to be [linked](crate::link_record). `None` while too many count as running.
    pub fn records(&self) -> Option<Vec<Vec<u8>>> {
        if RUNNING_MAX < self.runs.iter().map(|(first, end)| end - first).sum() {
            return None;
        }
        let record = |manager, operation, head: &[u32], list: &[u32]| {
            let data: Vec<u8> = head
                .iter()
                .chain(list)
                .flat_map(|number| number.to_le_bytes())
                .collect();
            encode_record(manager, operation, 0, Lsn::ZERO, &data)
        };
        let (listed, next) = (self.listed().collect::<Vec<_>>(), self.next as u32);
        let latest = if next <= FIRST_TRANSACTION { u32::MAX } else { next - 1 };
        // `xl_running_xacts`, with no subtransactions apart and none missing.
        let head = [listed.len() as u32, 0, 0, next, self.oldest(), latest];
        let mut records = vec![record(STANDBY, RUNNING_TRANSACTIONS, &head, &listed)];
        for (top, list) in self.assigned.iter().filter(|(_, list)| !list.is_empty()) {
            records.push(record(TRANSACTION, ASSIGNMENT, &[*top as u32, list.len() as u32], list));
        }
        for locks in self.locks.values() {
            let list: Vec<u32> = u32s(locks.as_flattened()).collect();
            records.push(record(STANDBY, LOCKS, &[locks.len() as u32], &list));
        }
        Some(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMIT: u8 = 0x00;
    const WRAPPED: u64 = 1 << 32;

    fn pass(running: &mut RunningTransactions, (manager, operation): (u8, u8), of: u32, data: &[u32], next: u64) {
        let data: Vec<u8> = data.iter().flat_map(|number| number.to_le_bytes()).collect();
        let record = encode_record(manager, operation, of, Lsn::ZERO, &data);
        running
            .advance(&DecodedRecord::decode(&record).expect("a record"), next)
            .expect("its fields");
    }

    fn told(running: &RunningTransactions) -> Vec<Vec<u32>> {
        let data = |record: &Vec<u8>| u32s(DecodedRecord::decode(record).expect("a record").data).collect();
        running.records().expect("few run").iter().map(data).collect()
    }

    #[test]
    fn transactions_that_logged_nothing_yet_run_also_across_a_wraparound() {
        let mut running = RunningTransactions::new(WRAPPED - 1, []);
        pass(&mut running, (TRANSACTION, COMMIT), 4, &[0, 0], WRAPPED + 5);
        assert_eq!(told(&running), [[2, 0, 0, 5, u32::MAX, 4, u32::MAX, 3]]);
    }

    #[test]
    fn subtransactions_and_locks_go_with_their_transaction() {
        let mut running = RunningTransactions::new(10, []);
        pass(&mut running, (TRANSACTION, ASSIGNMENT), 12, &[10, 2, 11, 12], 13);
        for _ in 0..2 {
            pass(&mut running, (STANDBY, LOCKS), 0, &[1, 10, 5, 16384], 13);
            pass(
                &mut running,
                (STANDBY, RUNNING_TRANSACTIONS),
                0,
                &[1, 0, 1, 13, 10, 9, 10],
                13,
            );
        }
        assert_eq!(
            told(&running),
            [&[1, 0, 0, 13, 10, 12, 10][..], &[10, 2, 11, 12], &[1, 10, 5, 16384]]
        );
        pass(&mut running, (TRANSACTION, COMMIT), 10, &[0, 0], 13);
        assert_eq!(told(&running), [[0, 0, 0, 13, 13, 12]]);
    }

    #[test]
    fn a_leap_of_the_counter_costs_no_memory_and_ends_with_the_next_list() {
        const FAR: u32 = 2_000_000_000;
        let mut running = RunningTransactions::new(10, []);
        pass(&mut running, (TRANSACTION, COMMIT), FAR, &[0, 0], (FAR + 1).into());
        assert!(running.records().is_none());
        pass(
            &mut running,
            (STANDBY, RUNNING_TRANSACTIONS),
            0,
            &[1, 0, 0, FAR + 1, FAR - 1, FAR, FAR - 1],
            (FAR + 1).into(),
        );
        assert_eq!(told(&running), [[1, 0, 0, FAR + 1, FAR - 1, FAR, FAR - 1]]);
    }
}
