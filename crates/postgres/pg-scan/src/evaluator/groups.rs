//! Partial aggregation. A page's rows are sorted by group, so that each aggregate adds up a group in CPU registers.
//!
//! Invariant: new states are staged, and replace the old ones only when the whole page has succeeded.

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

static EMPTY_STATE: State = State {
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
    /// The same for the groups of `partition`.
    staged: Vec<State>,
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
            staged: Vec::new(),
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
        let text_bytes = self
            .stage(page, batch.len())
            .inspect_err(|_| self.keys.truncate(self.count))?;
        self.text_bytes += text_bytes;
        self.commit();
        Ok(())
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

    /// Returns the size of the text in the new keys and the staged states.
    fn stage(&mut self, page: &Page, rows_count: usize) -> Result<usize, HandBack> {
        let mut text_bytes = 0;
        self.partition.groups.clear();
        if self.keys.columns_count() == 0 {
            self.partition.groups.push((0, rows_count));
        } else {
            let row_groups = &mut [0; ITEMS_MAX][..rows_count];
            text_bytes = self.keys.assign(&self.formula, page, row_groups)?;
            self.partition.sort(row_groups, self.count + rows_count);
        }
        self.staged.clear();
        let texts = self.formula.texts(page);
        let mut rest = self.partition.positions.as_slice();
        for &(group, rows_count) in &self.partition.groups {
            let positions;
            (positions, rest) = rest.split_at(rows_count);
            for (index, accumulator) in self.accumulators.iter().enumerate() {
                let state = self
                    .states
                    .get(group * self.accumulators.len() + index)
                    .unwrap_or(&EMPTY_STATE);
                let state = accumulator.advance(state, self.formula.vector(accumulator.argument), positions, texts)?;
                text_bytes += state.value.text_bytes();
                self.staged.push(state);
            }
            if PAGE_GROUPS_BYTES_MAX < text_bytes {
                return Err(HandBack::Memory);
            }
        }
        Ok(text_bytes)
    }

    fn commit(&mut self) {
        let width = self.accumulators.len();
        let mut staged = self.staged.drain(..);
        for &(group, _) in &self.partition.groups {
            if group == self.count {
                self.states.extend(staged.by_ref().take(width));
                self.count += 1;
                continue;
            }
            for (state, new) in self.states[group * width..][..width].iter_mut().zip(&mut staged) {
                self.text_bytes -= state.value.text_bytes();
                *state = new;
            }
        }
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
