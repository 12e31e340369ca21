//! Partial aggregation of a page's rows.
//!
//! Invariant: everything that can hand a page back happens before the first group changes.

use super::batch::Batch;
use super::budget::{ProgramError, require};
use super::compiler::Compiler;
use super::formula::{Formula, Operand};
use super::text::{self, Texts};
use super::vector::{Kind, Vector, to_float};
use crate::config::PAGE_GROUPS_BYTES_MAX;
use crate::groups::{Entry, Field, Fold, Shape, State, Table, Word, key};
use crate::outcome::HandBack;
use crate::page::{ITEMS_MAX, Page};
use crate::program::{Aggregate, Expression, Function};
use crate::value::{Decimal, Type};

/// A table has fewer than 2⁴¹ rows. Up to these magnitudes neither their sum can overflow, nor its square, which
/// `float8_accum` computes for `avg`.
const FLOAT4_ADDEND_MAX: f64 = 1e25;
const FLOAT8_ADDEND_MAX: f64 = 1e135;

pub(super) struct Groups {
    formula: Formula,
    keys: Vec<Operand>,
    arguments: Vec<Operand>,
    pub table: Table,
    /// The keys of the page's rows, and where each begins. The last position is the end of the last key.
    row_keys: Vec<Word>,
    starts: [usize; ITEMS_MAX + 1],
    /// How much of each key has been written.
    ends: [usize; ITEMS_MAX],
    hashes: [u32; ITEMS_MAX],
    entries: [Entry; ITEMS_MAX],
}

impl Groups {
    pub fn new(
        mut compiler: Compiler<'_>,
        keys: &[Expression],
        aggregates: &[Aggregate],
    ) -> Result<Groups, ProgramError> {
        use Type::{Float4, Float8, Int2, Int4, Int8, Numeric};
        let keys: Vec<_> = keys
            .iter()
            .map(|key| compiler.expression(key))
            .collect::<Result<_, _>>()?;
        let (mut arguments, mut folds) = (Vec::new(), Vec::new());
        for &Aggregate { function, ref argument } in aggregates {
            let argument @ Operand { data_type, .. } = compiler.expression(argument)?;
            let is_number = matches!(data_type, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric);
            require(function != Function::Sum || is_number, "aggregate")?;
            arguments.push(argument);
            folds.push(Fold { function, data_type });
        }
        Ok(Groups {
            formula: compiler.finish(),
            table: Table::new(Shape::new(keys.iter().map(|key| key.data_type).collect(), folds)),
            keys,
            arguments,
            row_keys: Vec::new(),
            starts: [0; _],
            ends: [0; _],
            hashes: [0; _],
            entries: [Entry::default(); _],
        })
    }

    /// Adds the selected rows, of which there is at least one.
    pub fn add(&mut self, page: &Page, batch: &mut Batch) -> Result<(), HandBack> {
        self.formula.run(page, batch)?;
        let rows_count = batch.len();
        let text_bytes = self.check_arguments(rows_count)? + self.place_keys(rows_count);
        if PAGE_GROUPS_BYTES_MAX < text_bytes {
            return Err(HandBack::Memory);
        }
        self.find_entries(page, rows_count);
        let (texts, entries) = (self.formula.texts(page), &self.entries[..rows_count]);
        let is_one_group = self.keys.is_empty() || entries.iter().all(|entry| *entry == entries[0]);
        for (index, &argument) in self.arguments.iter().enumerate() {
            let (fold, input) = (self.table.shape().folds()[index], self.formula.vector(argument));
            match total(fold.0, input, rows_count).filter(|_| is_one_group) {
                Some(total) => self.table.add_state(entries[0], fold, total()),
                None => add_rows(&mut self.table, entries, fold, input, texts),
            }
        }
        Ok(())
    }

    /// Returns the size of the texts that the states might keep.
    fn check_arguments(&self, rows_count: usize) -> Result<usize, HandBack> {
        let mut text_bytes = 0;
        for (&(fold, _), &argument) in self.table.shape().folds().iter().zip(&self.arguments) {
            let values = || self.formula.vector(argument).values()[..rows_count].iter().copied();
            let addend_max = match (fold.function, fold.data_type) {
                (Function::Sum, Type::Float4) => FLOAT4_ADDEND_MAX,
                (Function::Sum, Type::Float8) => FLOAT8_ADDEND_MAX,
                _ if fold.keeps_text() => {
                    text_bytes += values().map(text::length).sum::<usize>();
                    continue;
                }
                _ => continue,
            };
            if values().any(|bits| addend_max < to_float(bits).abs()) {
                return Err(HandBack::Arithmetic);
            }
        }
        Ok(text_bytes)
    }

    /// Sets `starts`, and returns the size of the keys' texts.
    fn place_keys(&mut self, rows_count: usize) -> usize {
        if self.keys.is_empty() {
            return 0;
        }
        let fixed_words = key::fixed_words(self.keys.len());
        let lengths = &mut self.starts[1..=rows_count];
        lengths.fill(fixed_words);
        for &key in self.keys.iter().filter(|key| key.kind() == Kind::Bytes) {
            for (length, &text) in lengths.iter_mut().zip(self.formula.vector(key).values()) {
                *length += key::text_words(text::length(text));
            }
        }
        let mut end = 0;
        for length in lengths {
            end += *length;
            *length = end;
        }
        (end - rows_count * fixed_words) * size_of::<Word>()
    }

    /// Each step has a loop of its own, so that the CPU overlaps the rows.
    fn find_entries(&mut self, page: &Page, rows_count: usize) {
        if self.keys.is_empty() {
            return self.entries[..rows_count].fill(self.table.entry(key::hash(&[]), &[]));
        }
        let (texts, starts) = (self.formula.texts(page), &self.starts[..=rows_count]);
        self.row_keys.clear();
        self.row_keys.resize(starts[rows_count], Word::default());
        let (words, ends) = (self.row_keys.as_mut_slice(), &mut self.ends[..rows_count]);
        ends.fill(key::fixed_words(self.keys.len()));
        for (index, &key) in self.keys.iter().enumerate() {
            let (input, place) = (self.formula.vector(key), (index, self.keys.len()));
            let rows = starts.iter().zip(input.values()).zip(ends.iter_mut());
            match (key.kind(), input.shared_scale().filter(|_| !input.has_nulls())) {
                (Kind::Bytes, Some(_)) => rows.for_each(|((&start, &text), end)| {
                    key::put(&mut words[start..], place, Field::Bytes(texts.get(text)), end)
                }),
                (_, Some(scale)) => rows.for_each(|((&start, &bits), end)| {
                    key::put(&mut words[start..], place, Field::Number { bits, scale }, end)
                }),
                (kind, None) => rows.enumerate().for_each(|(row, ((&start, _), end))| {
                    key::put(&mut words[start..], place, input.get(row).field(kind, texts), end)
                }),
            }
        }
        let keys = || starts.windows(2).map(|pair| &words[pair[0]..pair[1]]);
        for (hash, key) in self.hashes.iter_mut().zip(keys()) {
            *hash = key::hash(key);
        }
        for ((entry, &hash), key) in self.entries.iter_mut().zip(&self.hashes).zip(keys()) {
            *entry = self.table.entry(hash, key);
        }
    }
}

/// How all rows add up in CPU registers, if the aggregate allows that.
fn total(fold: Fold, input: &Vector, rows_count: usize) -> Option<impl FnOnce() -> State<'static>> {
    let is_exact = fold.function == Function::Sum && Kind::of(fold.data_type) != Kind::Float;
    let scale = input
        .shared_scale()
        .filter(|_| is_exact || fold.function == Function::Count)?;
    Some(move || {
        let count = match input.has_nulls() {
            true => input.nulls()[..rows_count].iter().filter(|is_null| !**is_null).count(),
            false => rows_count,
        };
        if !is_exact {
            return State::Count(count as u64);
        }
        // The 64-bit values of one page cannot overflow 128 bits.
        let values = input.values()[..rows_count].iter();
        let unscaled = values.fold(0_i128, |sum, &value| sum.wrapping_add(value.into()));
        State::Sum(count as u64, Decimal { unscaled, scale })
    })
}

/// Adds in the order of the rows, so a sum of floats rounds as in PostgreSQL.
fn add_rows(table: &mut Table, entries: &[Entry], fold: (Fold, usize), input: &Vector, texts: Texts<'_>) {
    let kind = Kind::of(fold.0.data_type);
    let rows = entries
        .iter()
        .copied()
        .enumerate()
        .map(|(row, entry)| (entry, input.get(row)));
    let rows = rows.filter(|(_, scalar)| !scalar.is_null);
    match (fold.0.function, kind) {
        (Function::Count, _) => rows.for_each(|(entry, _)| table.add_state(entry, fold, State::Count(1))),
        (Function::Sum, Kind::Float) => {
            rows.for_each(|(entry, scalar)| table.add_state(entry, fold, State::FloatSum(1, to_float(scalar.bits))))
        }
        (Function::Sum, _) => {
            rows.for_each(|(entry, scalar)| table.add_state(entry, fold, State::Sum(1, scalar.decimal())))
        }
        (Function::Min | Function::Max, _) => {
            rows.for_each(|(entry, scalar)| table.add_state(entry, fold, State::Extreme(scalar.field(kind, texts))))
        }
    }
}
