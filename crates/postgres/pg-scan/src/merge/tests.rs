//! Merges seeded groups in one process and in several, and compares them with plain maps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Barrier, Mutex};

use super::*;
use crate::groups::{State, Word, key};
use crate::program::{Bound, Comparison};
use crate::value::Decimal;

/// What the processes of one merge share. Threads stand for them.
struct Host {
    barrier: Barrier,
    processes_count: usize,
    /// Each file by its writer.
    files: Mutex<BTreeMap<(File, usize), Vec<Word>>>,
    claims: [AtomicUsize; 2],
}

struct Process<'a>(&'a Host, usize);

impl Files for Process<'_> {
    fn is_shared(&self) -> bool {
        1 < self.0.processes_count
    }

    fn append(&mut self, file: File, words: &[Word]) -> u64 {
        let mut files = self.0.files.lock().unwrap();
        let file = files.entry((file, self.1)).or_default();
        file.extend_from_slice(words);
        8 * (file.len() - words.len()) as u64
    }

    fn read(&mut self, file: File, offset: u64, words: &mut [Word]) {
        let place = match file {
            File::Exchanged(round, writer) => (File::Own(round), writer as usize),
            _ => (file, self.1),
        };
        if !words.is_empty() {
            words.copy_from_slice(&self.0.files.lock().unwrap()[&place][offset as usize / 8..][..words.len()]);
        }
    }

    fn exchange(&mut self, round: Round) -> Vec<(File, u64)> {
        self.0.barrier.wait();
        let files = self.0.files.lock().unwrap();
        let own = files.iter().filter(|((file, _), _)| *file == File::Own(round));
        Vec::from_iter(own.map(|((_, writer), words)| (File::Exchanged(round, *writer as u32), 8 * words.len() as u64)))
    }

    fn claim(&mut self, round: Round) -> usize {
        self.0.claims[round as usize].fetch_add(1, Ordering::Relaxed)
    }
}

/// A row's group, and two values to count.
type Row = (i64, [Option<i64>; 2]);

/// A group's distinct values of each kind, and its rows.
type Counts = Vec<u64>;

fn rows(count: u64, groups_count: u64) -> Vec<Row> {
    let value = |row, kind, range| Some((key::mix(kind, row) % range) as i64).filter(|value| *value != 0);
    Vec::from_iter((0..count).map(|row| {
        (
            (key::mix(0, row) % groups_count) as i64,
            [value(row, 1, 5), value(row, 2, 5000)],
        )
    }))
}

fn expected(rows: &[Row], distinct_count: usize) -> BTreeMap<i64, Counts> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    rows.iter()
        .for_each(|(group, values)| groups.entry(*group).or_default().push(values));
    let counts = |rows: Vec<&[Option<i64>; 2]>| {
        let distinct = |kind: usize| BTreeSet::from_iter(rows.iter().filter_map(|values| values[kind])).len() as u64;
        (0..distinct_count).map(distinct).chain([rows.len() as u64]).collect()
    };
    groups.into_iter().map(|(group, rows)| (group, counts(rows))).collect()
}

#[derive(Clone, Copy)]
struct Case {
    processes_count: usize,
    distinct_count: usize,
    memory_bytes: usize,
    /// One in this many rows arrives as a partial state of PostgreSQL, unless it is one.
    foreign_period: usize,
    filter: fn() -> Filter,
}

impl Case {
    fn run(self, rows: &[Row]) -> BTreeMap<i64, Counts> {
        let host = &Host {
            barrier: Barrier::new(self.processes_count),
            processes_count: self.processes_count,
            files: Mutex::default(),
            claims: Default::default(),
        };
        let groups = std::thread::scope(|scope| {
            let shares = rows.chunks(rows.len().div_ceil(self.processes_count)).enumerate();
            let threads =
                Vec::from_iter(shares.map(|(at, rows)| scope.spawn(move || self.process(rows, Process(host, at)))));
            Vec::from_iter(threads.into_iter().flat_map(|thread| thread.join().unwrap()))
        });
        let merged = BTreeMap::from_iter(groups.clone());
        assert_eq!(merged.len(), groups.len(), "the records of a group are adjacent");
        merged
    }

    /// Combines adjacent records, as a sorted aggregation does.
    fn process(self, rows: &[Row], mut files: Process<'_>) -> Vec<(i64, Counts)> {
        let input = Shape::new(vec![Type::Int8; 1 + self.distinct_count], [Fold::COUNT]);
        let mut merge = Merge::new(input.clone(), self.distinct_count, self.memory_bytes);
        merge.set_filter((self.filter)());
        for (at, (group, values)) in rows.iter().enumerate() {
            let values = values[..self.distinct_count]
                .iter()
                .map(|value| value.map_or(Field::Null, Field::integer));
            let keys = Vec::from_iter([Field::integer(*group)].into_iter().chain(values));
            if at % self.foreign_period == 1 {
                merge.add_foreign(&keys, &[Field::integer(1)], &mut files);
                continue;
            }
            let mut records = Records::default();
            records.begin(keys.len(), keys);
            records.0.push(1_u64.to_le_bytes());
            merge.add(&records, &input, &mut files);
        }
        let (output, mut groups) = (merge.output().clone(), Vec::<(i64, Counts)>::new());
        while let Some(records) = merge.next(&mut files) {
            assert!(records.bytes_count() <= self.memory_bytes);
            for record in records.iter(&output) {
                let Some(Field::Number { bits: group, .. }) = record.fields().next() else {
                    panic!("a key is lost")
                };
                if groups.last().is_none_or(|(last, _)| *last != group) {
                    groups.push((group, vec![0; self.distinct_count + 1]));
                }
                let (_, counts) = groups.last_mut().unwrap();
                if let Some(states) = record.foreign_states(1) {
                    assert!(states.eq([Field::integer(1)]));
                    counts[self.distinct_count] += 1;
                    continue;
                }
                for (count, state) in counts.iter_mut().zip(record.states()) {
                    let State::Count(added) = state else {
                        panic!("{state:?}")
                    };
                    *count += added;
                }
            }
        }
        groups
    }
}

#[test]
fn each_group_leaves_one_process_whole_whatever_the_memory() {
    for groups_count in [1, 40, 30_000] {
        let rows = rows(20_000, groups_count);
        for distinct_count in 0..=2 {
            let expected = expected(&rows, distinct_count);
            for (processes_count, memory_bytes, foreign_period) in
                [(1, 64 << 20, 50), (1, 4096, 3), (3, 4096, 50), (2, 64 << 10, 1)]
            {
                let case = Case {
                    processes_count,
                    distinct_count,
                    memory_bytes,
                    foreign_period,
                    filter: Filter::default,
                };
                assert!(
                    case.run(&rows) == expected,
                    "{groups_count} {distinct_count} {processes_count} {memory_bytes}"
                );
            }
        }
    }
}

#[test]
fn a_filter_drops_most_groups_and_none_that_the_query_returns() {
    const BOUND: Bound = Bound {
        rows_count: 10,
        is_descending: true,
        has_nulls_first: true,
    };
    const LIMIT: Decimal = Decimal { unscaled: 12, scale: 0 };
    let rows = rows(20_000, 3000);
    let expected = expected(&rows, 0);
    let mut counts = Vec::from_iter(expected.values().map(|counts| counts[0]));
    counts.sort_unstable();
    let filters: [(fn() -> Filter, u64); 2] = [
        (|| Filter::new(vec![(0, Comparison::Greater, LIMIT)], None, false), 13),
        (
            || Filter::new(Vec::new(), Some((0, BOUND)), true),
            counts[counts.len() - 10],
        ),
    ];
    for (filter, count_min) in filters {
        let case = Case {
            processes_count: 2,
            distinct_count: 0,
            memory_bytes: 64 << 10,
            foreign_period: 500,
            filter,
        };
        let kept = case.run(&rows);
        assert!(kept.len() < expected.len() / 8, "{}", kept.len());
        for (group, counts) in &expected {
            assert!(
                kept.get(group).map_or(counts[0] < count_min, |kept| kept == counts),
                "{group}"
            );
        }
    }
}
