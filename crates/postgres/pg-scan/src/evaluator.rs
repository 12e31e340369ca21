//! Runs a program on one page at a time.
//!
//! The visible tuples of a page form a batch. Each condition and each Bloom filter narrows the batch's selection, and
//! columns are located and decoded only for the rows that remain. Expressions are compiled into formulas: lists of
//! steps, each of which is one tight loop over vectors of values.
//!
//! Invariants:
//! - A step that can fail runs for every row for which PostgreSQL would run it, so no error is lost.
//! - A page that is handed back leaves the groups and the counts as they were.

mod arithmetic;
mod batch;
mod branch;
mod budget;
mod calls;
mod compare;
mod compiler;
mod formula;
mod groups;
mod join_filter;
mod like;
mod load;
#[cfg(test)]
mod tests;
mod text;
mod vector;

pub use batch::Visible;
pub use budget::ProgramError;

use batch::Batch;
use budget::Budget;
use compiler::Compiler;
use formula::{Formula, Operand};
use groups::Groups;
use join_filter::JoinFilter;

use crate::bloom::BloomFilter;
use crate::bound::Leaders;
use crate::config::{GROUPS_BYTES_MAX, TABLE_BYTES_MAX};
use crate::groups::{Records, Shape};
use crate::outcome::{HandBack, RowCounts};
use crate::page::Page;
use crate::program::{ColumnIndex, Output, Program};
use crate::rows::Rows;

/// A checked program with its working memory and its results so far.
pub struct Evaluator {
    batch: Batch,
    conditions: Vec<(Formula, Operand)>,
    join_filters: Vec<JoinFilter>,
    bound: Option<(Formula, Operand, Leaders)>,
    sink: Sink,
    groups_bytes_max: usize,
    rows: Rows,
    counts: RowCounts,
}

/// Where the rows that pass go.
enum Sink {
    Rows(Vec<ColumnIndex>),
    Groups(Box<Groups>),
}

impl Evaluator {
    /// Checks the program's types and limits, and compiles it.
    pub fn new(program: &Program) -> Result<Evaluator, ProgramError> {
        let columns = program.columns.as_slice();
        let mut budget = Budget::new(program)?;
        let mut conditions = Vec::new();
        let mut remaining = program.conditions.as_slice();
        while let Some(first) = remaining.split_off_first() {
            let mut compiler = Compiler::new(columns, &mut budget);
            let result = compiler.condition(first, &mut remaining)?;
            conditions.push((compiler.finish(), result));
        }
        let join_filters = program
            .join_keys
            .iter()
            .map(|keys| JoinFilter::new(Compiler::new(columns, &mut budget), keys));
        let join_filters = join_filters.collect::<Result<_, _>>()?;
        let bound = program.bound.as_ref().map(|(key, bound)| {
            let mut compiler = Compiler::new(columns, &mut budget);
            let key = compiler.expression(key)?;
            Ok((compiler.finish(), key, Leaders::new(*bound)))
        });
        let bound = bound.transpose()?;
        let sink = match &program.output {
            Output::Rows(projection) => Sink::Rows(projection.clone()),
            Output::Groups { keys, aggregates } => Sink::Groups(Box::new(Groups::new(
                Compiler::new(columns, &mut budget),
                keys,
                aggregates,
            )?)),
        };
        Ok(Evaluator {
            batch: Batch::new(columns),
            conditions,
            join_filters,
            bound,
            sink,
            groups_bytes_max: GROUPS_BYTES_MAX,
            rows: Rows::new(program),
            counts: RowCounts::default(),
        })
    }

    /// Finds the page's rows, or adds them to the groups. A page that is handed back has no rows and is not counted.
    pub fn evaluate(&mut self, page: &Page, visible: Visible<'_>) -> Result<(), HandBack> {
        if self.is_full() {
            return Err(HandBack::Memory);
        }
        self.rows.clear();
        let batch = &mut self.batch;
        batch.start(page, visible)?;
        let visible_count = batch.len();
        for (formula, result) in &mut self.conditions {
            formula.run(page, batch)?;
            batch.retain(formula.vector(*result).values().iter().map(|&value| value != 0));
        }
        let passed_count = batch.len();
        for filter in &mut self.join_filters {
            filter.apply(page, batch);
        }
        let joined_count = batch.len();
        if let Some((formula, key, leaders)) = &mut self.bound {
            formula.run(page, batch)?;
            let (keys, texts) = (formula.vector(*key), formula.texts(page));
            batch.retain(
                (0..joined_count).map(|row| leaders.admits(keys.get(row).field(key.kind(), texts), key.data_type)),
            );
        }
        match &mut self.sink {
            _ if batch.len() == 0 => {}
            Sink::Rows(projection) => batch.project(page, projection, &mut self.rows)?,
            Sink::Groups(groups) => groups.add(page, batch)?,
        }
        self.counts.visible += visible_count as u64;
        self.counts.removed_by_conditions += (visible_count - passed_count) as u64;
        self.counts.removed_by_bloom_filters += (passed_count - joined_count) as u64;
        self.counts.removed_by_bound += (joined_count - batch.len()) as u64;
        Ok(())
    }

    /// The rows of the last page. A program with groups has none.
    #[inline]
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// The shape of the groups, if the program has any.
    pub fn shape(&self) -> Option<&Shape> {
        match &self.sink {
            Sink::Rows(_) => None,
            Sink::Groups(groups) => Some(groups.table.shape()),
        }
    }

    /// Replaces the limit of a storage node on the size of the groups.
    pub fn set_groups_bytes_max(&mut self, bytes_count: usize) {
        self.groups_bytes_max = bytes_count.min(TABLE_BYTES_MAX);
    }

    /// Whether the groups exceed their limit. Every page is handed back until they are taken.
    pub fn is_full(&self) -> bool {
        matches!(&self.sink, Sink::Groups(groups) if self.groups_bytes_max < groups.table.bytes_count())
    }

    /// Removes the groups, in the order of their first rows.
    pub fn take_groups(&mut self) -> Records {
        match &mut self.sink {
            Sink::Rows(_) => Records::default(),
            Sink::Groups(groups) => groups.table.take(|_, _| true),
        }
    }

    /// The counts since the last call.
    pub fn take_counts(&mut self) -> RowCounts {
        std::mem::take(&mut self.counts)
    }

    /// Sets or withdraws the filter for this position of [`Program::join_keys`]. A filter without keys has no effect.
    pub fn set_bloom_filter(&mut self, index: usize, filter: Option<BloomFilter>) {
        if let Some(join_filter) = self.join_filters.get_mut(index) {
            join_filter.set(filter);
        }
    }
}
