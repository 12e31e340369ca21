//! One client's part of the ledger: what it knew of each transaction, and when.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::bank::{Deed, Ending, Movement};

/// What is known of a transaction's end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Its client is at it, or lost the connection before anything of its end was sent: without effect then.
    Open,
    /// Asked to be prepared; whether it is, is unknown.
    Preparing,
    /// Acknowledged as prepared, and not finished yet as far as the client knows.
    Prepared,
    /// Its end was sent, and no answer came yet, or ever.
    Unknown,
    /// The database said that it is committed.
    Acknowledged,
    /// Looked up after it was unknown, or brought back by a backtrack: it is there.
    Found,
    /// Looked up after it was unknown, rolled back, refused, or undone by a backtrack: it must not be there.
    Absent,
}

impl Outcome {
    /// Whether it has to be there: `None`, either is right.
    pub fn must_be_there(self) -> Option<bool> {
        match self {
            Outcome::Acknowledged | Outcome::Found => Some(true),
            Outcome::Open | Outcome::Preparing | Outcome::Prepared | Outcome::Absent => Some(false),
            Outcome::Unknown => None,
        }
    }

    fn is_answer(self) -> bool {
        matches!(self, Outcome::Acknowledged | Outcome::Found | Outcome::Absent)
    }
}

/// One transaction.
#[derive(Clone, Debug)]
pub struct Entry {
    /// What it does.
    pub deed: Deed,
    /// What was known from when on, by the clock that the writer reads, too.
    pub notes: Vec<(Timestamp, Outcome)>,
}

impl Entry {
    /// What is known now.
    pub fn outcome(&self) -> Outcome {
        self.notes.last().map_or(Outcome::Open, |(_, outcome)| *outcome)
    }

    /// How it ended for its client, whatever backtracks have made of that.
    pub fn first_answer(&self) -> Outcome {
        first_answer(&self.notes).unwrap_or(self.outcome())
    }

    fn as_of(&self, moment: Timestamp) -> Entry {
        let (earlier, later) = self.notes.split_at(self.notes.partition_point(|(at, _)| *at <= moment));
        let mut then = Entry {
            deed: self.deed.clone(),
            notes: earlier.to_vec(),
        };
        // What has never come through was there at no moment. A rollback on its way may still find its transaction prepared.
        if then.outcome() == Outcome::Unknown && first_answer(later) == Some(Outcome::Absent) {
            let outcome = match self.deed.ending {
                Ending::PrepareAndRollBack => Outcome::Preparing,
                _ => Outcome::Absent,
            };
            then.notes.push((moment, outcome));
        }
        then
    }
}

fn first_answer(notes: &[(Timestamp, Outcome)]) -> Option<Outcome> {
    notes
        .iter()
        .map(|(_, outcome)| *outcome)
        .find(|outcome| outcome.is_answer())
}

/// What one client wrote down. Its transactions are numbered from 1.
#[derive(Clone, Default, Debug)]
pub struct Account {
    /// In the order of their numbers.
    pub entries: Vec<Entry>,
    /// The highest number that was acknowledged, or found.
    pub floor: i64,
    /// Numbers that readers saw in its counter.
    pub shown: BTreeSet<i64>,
}

impl Account {
    /// The entry of a number.
    pub fn entry(&mut self, number: i64) -> &mut Entry {
        &mut self.entries[usize::try_from(number - 1).expect("numbers begin at 1")]
    }

    /// Writes a new transaction down. Its number.
    pub fn open(&mut self, deed: Deed) -> i64 {
        let notes = Vec::new();
        self.entries.push(Entry { deed, notes });
        self.entries.len() as i64
    }

    /// What is known from this moment on.
    pub fn note(&mut self, number: i64, outcome: Outcome, at: Timestamp) {
        self.entry(number).notes.push((at, outcome));
        if outcome.must_be_there() == Some(true) {
            self.floor = self.floor.max(number);
        }
    }

    /// The transactions that have to be there.
    pub fn there(&self) -> BTreeSet<i64> {
        let is_there = |(_, entry): &(i64, &Entry)| entry.outcome().must_be_there() == Some(true);
        (1..)
            .zip(&self.entries)
            .filter(is_there)
            .map(|(number, _)| number)
            .collect()
    }

    /// What a database of an earlier moment is held to.
    pub fn as_of(&self, moment: Timestamp) -> Account {
        Account {
            entries: self.entries.iter().map(|entry| entry.as_of(moment)).collect(),
            ..Account::default()
        }
    }

    /// A backtrack has left these transactions and no others. Numbers are not given out again.
    pub fn go_on_with(&mut self, there: &BTreeSet<i64>, at: Timestamp) {
        for number in self.there().symmetric_difference(there) {
            let outcome = if there.contains(number) {
                Outcome::Found
            } else {
                Outcome::Absent
            };
            self.note(*number, outcome, at);
        }
        self.floor = there.last().copied().unwrap_or(0);
        self.shown.retain(|number| there.contains(number));
    }
}

/// What a ledger says of a client's transactions that are there: everything that the database has to hold for it.
#[derive(Default, Debug)]
pub struct Expected {
    /// Movements of each transaction.
    pub movements: BTreeMap<i64, Vec<Movement>>,
    /// Lines of each batch that is not deleted.
    pub batches: BTreeMap<i64, u32>,
    /// Of each document: the transaction that wrote it last, and its pieces.
    pub documents: BTreeMap<u64, (i64, u64)>,
}

impl Expected {
    /// From the transactions that are there.
    pub fn of(account: &Account, there: &BTreeSet<i64>) -> Expected {
        let mut expected = Expected::default();
        for number in there {
            let Some(entry) = account.entries.get((*number - 1) as usize) else {
                continue;
            };
            let deed = &entry.deed;
            expected.movements.insert(*number, deed.movements.clone());
            if let Some(size) = deed.batch {
                expected.batches.insert(*number, size);
            }
            if let Some((deleted, _)) = deed.deleted {
                expected.batches.remove(&deleted);
            }
            if let Some((slot, pieces)) = deed.document {
                expected.documents.insert(slot, (*number, pieces));
            }
        }
        expected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deed(batch: Option<u32>, deleted: Option<(i64, u32)>, document: Option<(u64, u64)>) -> Deed {
        Deed {
            kind: "test",
            movements: Vec::new(),
            with_savepoint: false,
            batch,
            deleted,
            document,
            ending: Ending::Commit,
        }
    }

    #[test]
    fn what_must_be_there_follows_from_the_transactions_that_are() {
        let mut account = Account::default();
        account.open(deed(Some(5), None, Some((1, 10))));
        account.open(deed(Some(6), None, Some((1, 20))));
        account.open(deed(None, Some((1, 5)), None));
        let without_the_second = Expected::of(&account, &BTreeSet::from([1, 3]));
        assert_eq!(without_the_second.batches, BTreeMap::new());
        assert_eq!(without_the_second.documents, BTreeMap::from([(1, (1, 10))]));
        let without_the_third = Expected::of(&account, &BTreeSet::from([1, 2]));
        assert_eq!(without_the_third.batches, BTreeMap::from([(1, 5), (2, 6)]));
        assert_eq!(without_the_third.documents, BTreeMap::from([(1, (2, 20))]));
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// Its transactions have these notes, each at its second.
    fn account(ending: Ending, transactions: &[&[(i64, Outcome)]]) -> Account {
        let mut account = Account::default();
        for notes in transactions {
            let number = account.open(Deed {
                ending,
                ..deed(None, None, None)
            });
            for (second, outcome) in *notes {
                account.note(number, *outcome, at(*second));
            }
        }
        account
    }

    fn outcomes(account: &Account, second: i64) -> Vec<Outcome> {
        account.as_of(at(second)).entries.iter().map(Entry::outcome).collect()
    }

    #[test]
    fn a_moment_leaves_open_only_what_was_in_flight_and_came_through() {
        use Outcome::{Absent, Acknowledged, Open, Prepared, Preparing, Unknown};
        let commits = account(
            Ending::Commit,
            &[&[(1, Unknown), (3, Acknowledged)], &[(4, Unknown), (6, Absent)]],
        );
        assert_eq!(outcomes(&commits, 0), [Open, Open]);
        assert_eq!(outcomes(&commits, 2), [Unknown, Open]);
        assert_eq!(outcomes(&commits, 5), [Acknowledged, Absent]);
        let withdrawn = account(
            Ending::PrepareAndRollBack,
            &[&[(1, Preparing), (2, Prepared), (3, Unknown), (4, Absent)]],
        );
        let known = [1, 2, 3, 4].map(|second| outcomes(&withdrawn, second)[0]);
        assert_eq!(known, [Preparing, Prepared, Preparing, Absent]);
    }

    #[test]
    fn a_backtrack_changes_the_present_and_no_earlier_moment() {
        use Outcome::{Absent, Acknowledged, Found, Unknown};
        let mut account = account(
            Ending::Commit,
            &[&[(1, Unknown), (2, Acknowledged)], &[(3, Unknown), (5, Acknowledged)]],
        );
        account.shown.extend([1, 2]);
        account.go_on_with(&BTreeSet::from([1]), at(10));
        assert_eq!((account.floor, &account.shown), (1, &BTreeSet::from([1])));
        account.go_on_with(&BTreeSet::from([1, 2]), at(20));
        assert_eq!(account.floor, 2);
        let second = [4, 9, 15, 25].map(|second| outcomes(&account, second)[1]);
        assert_eq!(second, [Unknown, Acknowledged, Absent, Found]);
        assert_eq!(account.entries[1].first_answer(), Acknowledged);
    }
}
