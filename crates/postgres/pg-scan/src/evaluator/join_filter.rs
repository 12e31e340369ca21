//! Applies the Bloom filter of one hash join. The join tests every row again, so any row may pass untested.

use super::batch::Batch;
use super::budget::{ProgramError, require};
use super::compiler::Compiler;
use super::formula::{Formula, Operand};
use super::vector::Kind;
use crate::bloom::{BloomFilter, KeyHash};
use crate::config::{BLOOM_PAUSE_ROWS, BLOOM_REMOVED_PERCENT_MIN, BLOOM_SAMPLE_ROWS};
use crate::page::{ITEMS_MAX, Page};
use crate::program::Expression;

pub(super) struct JoinFilter {
    formula: Formula,
    keys: Vec<Operand>,
    filter: Option<BloomFilter>,
    hashes: Vec<KeyHash>,
    effect: Effect,
}

/// Pauses a filter that removes too few rows to pay for its probes.
#[derive(Default)]
struct Effect {
    tested_rows: usize,
    removed_rows: usize,
    pause_rows: usize,
}

impl JoinFilter {
    pub fn new(mut compiler: Compiler<'_>, keys: &[Expression]) -> Result<JoinFilter, ProgramError> {
        let keys: Vec<_> = keys
            .iter()
            .map(|key| compiler.expression(key))
            .collect::<Result<_, _>>()?;
        require(
            keys.iter().all(|key| matches!(key.kind(), Kind::Integer | Kind::Bytes)),
            "join key",
        )?;
        Ok(JoinFilter {
            formula: compiler.finish(),
            keys,
            filter: None,
            hashes: Vec::new(),
            effect: Effect::default(),
        })
    }

    pub fn set(&mut self, filter: Option<BloomFilter>) {
        self.filter = filter;
        self.effect = Effect::default();
    }

    pub fn apply(&mut self, page: &Page, batch: &mut Batch) {
        let Some(filter) = &self.filter else { return };
        let rows_count = batch.len();
        // If a key cannot be computed, for example because it is in TOAST, the join decides for the whole page.
        if rows_count == 0 || self.effect.skips(rows_count) || self.formula.run(page, batch).is_err() {
            return;
        }
        let texts = self.formula.texts(page);
        let mut verdicts = [true; ITEMS_MAX];
        self.hashes.clear();
        self.hashes.resize(rows_count, KeyHash::EMPTY);
        for &key in &self.keys {
            let vector = self.formula.vector(key);
            let pairs = self.hashes.iter_mut().zip(vector.values());
            match key.kind() {
                Kind::Bytes => pairs.for_each(|(hash, &text)| *hash = hash.with_bytes(texts.get(text))),
                _ => pairs.for_each(|(hash, &value)| *hash = hash.with_integer(value)),
            }
            verdicts
                .iter_mut()
                .zip(vector.nulls())
                .for_each(|(verdict, is_null)| *verdict &= !is_null);
        }
        // The probes have a loop of their own, so that their cache misses overlap.
        for (verdict, &hash) in verdicts.iter_mut().zip(&self.hashes) {
            *verdict &= filter.may_contain(hash);
        }
        batch.retain(verdicts.iter().copied());
        self.effect.record(rows_count, rows_count - batch.len());
    }
}

impl Effect {
    fn skips(&mut self, rows_count: usize) -> bool {
        self.pause_rows = self.pause_rows.saturating_sub(rows_count);
        self.pause_rows != 0
    }

    fn record(&mut self, tested_rows: usize, removed_rows: usize) {
        self.tested_rows += tested_rows;
        self.removed_rows += removed_rows;
        if BLOOM_SAMPLE_ROWS <= self.tested_rows {
            let pays = BLOOM_REMOVED_PERCENT_MIN * self.tested_rows <= 100 * self.removed_rows;
            *self = Effect {
                pause_rows: if pays { 0 } else { BLOOM_PAUSE_ROWS },
                ..Effect::default()
            };
        }
    }
}
