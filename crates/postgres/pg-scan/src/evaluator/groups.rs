//! Partial aggregation. A page's rows are sorted by group, so that each aggregate adds up a group in CPU registers.
//!
//! Invariant: the states that a page changes are saved first, and restored if the page is handed back.

use super::aggregate::Accumulator;
use super::batch::{ALL_ROWS, Batch, PerRow};
use super::budget::ProgramError;
use super::compiler::Compiler;
use super::formula::Formula;
use super::keys::Keys;
use crate::config::{GROUPS_BYTES_MAX, GROUPS_MAX, PAGE_GROUPS_BYTES_MAX};
use crate::outcome::{Group, HandBack, State};
use crate::page::{ITEMS_MAX, Page};
use crate::program::{Aggregate, Expression, Function};
use crate::value::Value;

const EMPTY_STATE: State = State {
    count: 0,
    value: Value::Null,
};

pub(super) struct Groups {
    formula: Formula,
    keys: Keys,
    accumulators: Vec<Accumulator>,
    /// The accumulator of each aggregate. `sum` and `avg` of one argument share theirs.
    outputs: Vec<usize>,
    count: usize,
    text_bytes: usize,
    /// The states of the first group, then those of the second, and so on.
    states: Vec<State>,
    /// The same for the groups of `partition`, as they were before the page.
    saved: Vec<State>,
    partition: Partition,
}

/// The rows of one page by group.
struct Partition {
    /// Each group of the page, in the order of its first row, and its number of rows.
    groups: Vec<(usize, usize)>,
    /// The positions of the first group's rows in ascending order, then those of the second, and so on.
    positions: PerRow,
    /// Working memory for each group of the table. It is zero between pages.
    counters: Vec<u16>,
}

impl Groups {
    pub fn new(
        mut compiler: Compiler<'_>,
        keys: &[Expression],
        aggregates: &[Aggregate],
    ) -> Result<Groups, ProgramError> {
        let keys = keys
            .iter()
            .map(|key| compiler.expression(key))
            .collect::<Result<_, _>>()?;
        let (mut accumulators, mut outputs) = (Vec::new(), Vec::new());
        for aggregate in aggregates {
            let accumulator = Accumulator::new(aggregate.function, compiler.expression(&aggregate.argument)?)?;
            let shared = accumulators
                .iter()
                .position(|&other| aggregate.function == Function::Sum && accumulator == other);
            outputs.push(shared.unwrap_or(accumulators.len()));
            if shared.is_none() {
                accumulators.push(accumulator);
            }
        }
        Ok(Groups {
            formula: compiler.finish(),
            keys: Keys::new(keys),
            accumulators,
            outputs,
            count: 0,
            text_bytes: 0,
            states: Vec::new(),
            saved: Vec::new(),
            partition: Partition {
                groups: Vec::new(),
                positions: ALL_ROWS,
                counters: Vec::new(),
            },
        })
    }

    pub fn is_full(&self) -> bool {
        let group_bytes = self.keys.group_bytes() + self.outputs.len() * size_of::<State>();
        GROUPS_MAX <= self.count || GROUPS_BYTES_MAX <= self.count * group_bytes + self.text_bytes
    }

    /// Adds the selected rows, of which there is at least one.
    pub fn add(&mut self, page: &Page, batch: &mut Batch) -> Result<(), HandBack> {
        self.formula.run(page, batch)?;
        self.saved.clear();
        let rows_count = batch.len();
        let outcome = self
            .assign(page, rows_count)
            .and_then(|key_bytes| self.accumulate(page, key_bytes));
        outcome.inspect_err(|_| self.restore())
    }

    pub fn take(&mut self) -> Vec<Group> {
        let width = self.accumulators.len();
        let groups = (0..self.count).map(|group| Group {
            keys: self.keys.take(group),
            states: self
                .outputs
                .iter()
                .map(|output| self.states[group * width + output].clone())
                .collect(),
        });
        let groups = groups.collect();
        self.keys.truncate(0);
        self.states.clear();
        (self.count, self.text_bytes) = (0, 0);
        groups
    }

    /// Partitions the rows, and returns the size of the text in the new keys.
    fn assign(&mut self, page: &Page, rows_count: usize) -> Result<usize, HandBack> {
        self.partition.groups.clear();
        if self.keys.columns_count() == 0 {
            self.partition.groups.push((0, rows_count));
            return Ok(0);
        }
        let row_groups = &mut [0; ITEMS_MAX][..rows_count];
        let key_bytes = self.keys.assign(&self.formula, page, row_groups)?;
        self.partition.sort(row_groups, self.count + rows_count);
        Ok(key_bytes)
    }

    fn accumulate(&mut self, page: &Page, key_bytes: usize) -> Result<(), HandBack> {
        let (width, texts) = (self.accumulators.len(), self.formula.texts(page));
        let (mut count, mut text_bytes) = (self.count, self.text_bytes + key_bytes);
        let mut rest = self.partition.positions.as_slice();
        for &(group, rows_count) in &self.partition.groups {
            let positions;
            (positions, rest) = rest.split_at(rows_count);
            if group == count {
                count += 1;
                self.states.resize(count * width, EMPTY_STATE);
            }
            let states = &mut self.states[group * width..][..width];
            self.saved.extend_from_slice(states);
            for (state, accumulator) in states.iter_mut().zip(&self.accumulators) {
                text_bytes -= state.value.text_bytes();
                accumulator.advance(state, self.formula.vector(accumulator.argument), positions, texts)?;
                text_bytes += state.value.text_bytes();
            }
            if self.text_bytes + PAGE_GROUPS_BYTES_MAX < text_bytes {
                return Err(HandBack::Memory);
            }
        }
        (self.count, self.text_bytes) = (count, text_bytes);
        Ok(())
    }

    fn restore(&mut self) {
        let width = self.accumulators.len();
        let indexes = self
            .partition
            .groups
            .iter()
            .flat_map(|&(group, _)| group * width..(group + 1) * width);
        for (index, state) in indexes.zip(self.saved.drain(..)) {
            self.states[index] = state;
        }
        self.states.truncate(self.count * width);
        self.keys.truncate(self.count);
    }
}

impl Partition {
    /// A counting sort, whose time depends only on the number of rows.
    fn sort(&mut self, row_groups: &[u16], groups_count_max: usize) {
        self.counters.resize(groups_count_max.max(self.counters.len()), 0);
        let counters = self.counters.as_mut_slice();
        let row_groups = row_groups.iter().map(|&group| usize::from(group));
        for group in row_groups.clone() {
            if counters[group] == 0 {
                self.groups.push((group, 0));
            }
            counters[group] += 1;
        }
        let mut start = 0;
        for (group, rows_count) in &mut self.groups {
            let count = std::mem::replace(&mut counters[*group], start);
            *rows_count = usize::from(count);
            start += count;
        }
        for (position, group) in row_groups.enumerate() {
            self.positions[usize::from(counters[group])] = position as u16;
            counters[group] += 1;
        }
        for &(group, _) in &self.groups {
            counters[group] = 0;
        }
    }
}
