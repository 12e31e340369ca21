//! Merges the partial groups of all processes of a query within a limit on memory, and counts distinct values.
//!
//! Each process collects records in a hash table. What does not fit, and in a parallel query everything, is divided by its hash into
//! partitions in a temporary file. When all processes have done so, each partition is merged by one of them.
//!
//! For `count(DISTINCT x)`, the input has `x` as a further key. A first round removes the repetitions, and each value that remains
//! adds one to its group in the second round.
//!
//! Invariant: all records of one group leave one process, with no other record between them.

mod files;
mod filter;
mod partitions;
mod pass;
#[cfg(test)]
mod tests;

pub use files::{File, Files, Round};
pub use filter::Filter;

use pass::Pass;

use crate::groups::{Field, Fold, Record, Records, Shape};
use crate::value::Type;

/// The work of one process.
pub struct Merge {
    input: Shape,
    output: Shape,
    distinct_count: usize,
    /// Its keys are those of a group, a value, and the number of the value's aggregate if there are several.
    values: Option<Pass>,
    groups: Pass,
    is_collecting: bool,
    filter: Filter,
    scratch: Records,
}

impl Merge {
    /// The last `distinct_count` keys of the input are the arguments of `count(DISTINCT …)`.
    pub fn new(input: Shape, distinct_count: usize, memory_bytes: usize) -> Merge {
        let keys = &input.keys()[..input.keys().len() - distinct_count];
        let folds = input.folds().iter().map(|(fold, _)| *fold);
        let output = Shape::new(
            keys.to_vec(),
            std::iter::repeat_n(Fold::COUNT, distinct_count).chain(folds),
        );
        // Records describe their own fields, so only the number of these types matters.
        let values = Shape::new(vec![Type::Int8; keys.len() + distinct_count.min(2)], []);
        let memory_bytes = memory_bytes / if distinct_count == 0 { 1 } else { 2 };
        Merge {
            values: (distinct_count != 0).then(|| Pass::new(Round::Values, values, memory_bytes)),
            groups: Pass::new(Round::Groups, output.clone(), memory_bytes),
            input,
            output,
            distinct_count,
            is_collecting: true,
            filter: Filter::default(),
            scratch: Records::default(),
        }
    }

    /// The shape of the merged groups. The counts of distinct values are their first states.
    pub fn output(&self) -> &Shape {
        &self.output
    }

    /// Replaces the filter that keeps all groups.
    pub fn set_filter(&mut self, filter: Filter) {
        self.filter = filter;
    }

    /// The groups that the filter has dropped since the last call.
    pub fn take_removed_count(&mut self) -> u64 {
        std::mem::take(&mut self.filter.removed_count)
    }

    /// Adds groups of an evaluator, which must have the shape of the input.
    pub fn add(&mut self, records: &Records, shape: &Shape, files: &mut dyn Files) {
        assert_eq!(*shape, self.input);
        let keys_count = self.output.keys().len();
        for record in records.iter(&self.input) {
            let Some(values) = &mut self.values else {
                self.groups.add(record, files);
                continue;
            };
            if self.distinct_count == 1 && self.input.folds().is_empty() {
                values.add(record, files);
                continue;
            }
            add_values(
                values,
                record.fields(),
                (keys_count, self.distinct_count),
                &mut self.scratch,
                files,
            );
            if !self.input.folds().is_empty() {
                self.scratch.begin(keys_count, record.fields());
                self.scratch.0.extend(std::iter::repeat_n([0; 8], self.distinct_count));
                self.scratch.0.extend_from_slice(record.rest());
                self.groups.add_only(&mut self.scratch, &self.output, files);
            }
        }
    }

    /// Adds a group that PostgreSQL has aggregated, with all keys of the input.
    pub fn add_foreign(&mut self, keys: &[Field<'_>], states: &[Field<'_>], files: &mut dyn Files) {
        let keys_count = self.output.keys().len();
        if let Some(values) = &mut self.values {
            let counts = (keys_count, self.distinct_count);
            add_values(values, keys.iter().copied(), counts, &mut self.scratch, files);
        }
        match states {
            [] if self.values.is_some() => return,
            [] => self.scratch.begin(keys_count, keys.iter().copied()),
            _ => self.scratch.push_foreign(&keys[..keys_count], states),
        }
        self.groups.add_only(&mut self.scratch, &self.output, files);
    }

    /// Some of the merged groups, or `None` after the last. The first call ends the input, and waits for the other processes.
    pub fn next(&mut self, files: &mut dyn Files) -> Option<Records> {
        if std::mem::take(&mut self.is_collecting) {
            if let Some(values) = self.values.take() {
                self.count_values(values, files);
            }
            self.groups.end_input(files);
        }
        self.groups.next(files, &mut |record| self.filter.keeps(record))
    }

    fn count_values(&mut self, mut values: Pass, files: &mut dyn Files) {
        let (shape, keys_count) = (values.shape().clone(), self.output.keys().len());
        values.end_input(files);
        while let Some(records) = values.next(files, &mut |_| true) {
            for record in records.iter(&shape) {
                let mut fields = record.fields();
                self.scratch.begin(keys_count, fields.by_ref());
                let is_counted = fields.next() != Some(Field::Null);
                let index = match fields.next() {
                    Some(Field::Number { bits, .. }) => bits as usize,
                    _ => 0,
                };
                let states = self.scratch.0.len();
                self.scratch.0.resize(states + self.output.state_words(), [0; 8]);
                self.scratch.0[states + index] = u64::from(is_counted).to_le_bytes();
                self.groups.add_only(&mut self.scratch, &self.output, files);
            }
        }
    }
}

/// NULL is added too, so that its group exists.
fn add_values<'a>(
    values: &mut Pass,
    fields: impl Iterator<Item = Field<'a>> + Clone,
    (keys_count, distinct_count): (usize, usize),
    scratch: &mut Records,
    files: &mut dyn Files,
) {
    for (index, value) in (0..).zip(fields.clone().skip(keys_count)) {
        let key = fields.clone().take(keys_count).chain([value, Field::integer(index)]);
        scratch.begin(keys_count + distinct_count.min(2), key);
        let shape = &Shape::default();
        values.add(
            Record {
                words: &scratch.0,
                shape,
            },
            files,
        );
        scratch.0.clear();
    }
}
