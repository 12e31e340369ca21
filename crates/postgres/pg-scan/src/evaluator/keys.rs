//! The hash table that numbers the distinct grouping keys in the order of their first rows.
//!
//! Rows are hashed one key column at a time, matched with groups by the 64-bit hash alone, and then verified one column
//! at a time. If two different keys share a hash, or a probe takes too long, the page is handed back.

use super::formula::{Formula, Operand};
use super::text::{self, PREFIX_BYTES, Texts};
use super::vector::{Kind, Vector};
use crate::config::{GROUPS_MAX, PAGE_GROUPS_BYTES_MAX};
use crate::datum::word_at;
use crate::outcome::HandBack;
use crate::page::{ITEMS_MAX, Page};
use crate::value::Value;

const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
const PROBES_MAX: usize = 128;
const EMPTY_SLOT: u16 = u16::MAX;
const _: () = assert!(GROUPS_MAX + ITEMS_MAX < EMPTY_SLOT as usize);

/// The identity of a value in a key column. Only for a long text is it a mere hash.
#[derive(Clone, Copy, PartialEq)]
struct Cell {
    word: u64,
    /// `NULL_TAG`, `LONG_TEXT_TAG` or the scale, spread over all bits so that no usual word cancels it in the hash.
    tag: u64,
}

const NULL_TAG: u64 = MULTIPLIER.wrapping_mul(0x100);
const LONG_TEXT_TAG: u64 = MULTIPLIER.wrapping_mul(0x101);

pub(super) struct Keys {
    columns: Vec<KeyColumn>,
    /// Group numbers, with linear probing. The length is a power of two, and at most a quarter is used.
    slots: Vec<u16>,
    group_hashes: Vec<u64>,
    row_hashes: Vec<u64>,
}

struct KeyColumn {
    operand: Operand,
    row_cells: Vec<Cell>,
    group_cells: Vec<Cell>,
    group_values: Vec<Value>,
}

impl Keys {
    pub fn new(operands: Vec<Operand>) -> Keys {
        let column = |operand| KeyColumn {
            operand,
            row_cells: Vec::new(),
            group_cells: Vec::new(),
            group_values: Vec::new(),
        };
        Keys {
            columns: operands.into_iter().map(column).collect(),
            slots: Vec::new(),
            group_hashes: Vec::new(),
            row_hashes: Vec::new(),
        }
    }

    pub fn columns_count(&self) -> usize {
        self.columns.len()
    }

    /// The memory for each group, without its text.
    pub fn group_bytes(&self) -> usize {
        self.columns.len() * (size_of::<Cell>() + size_of::<Value>())
    }

    /// Finds or creates the group of each row, and returns the size of the new text. After an error, the caller truncates.
    pub fn assign(&mut self, formula: &Formula, page: &Page, row_groups: &mut [u16]) -> Result<usize, HandBack> {
        let texts = formula.texts(page);
        self.reserve(row_groups.len());
        self.row_hashes.clear();
        self.row_hashes.resize(row_groups.len(), 0);
        for column in &mut self.columns {
            column.hash(formula.vector(column.operand), texts, &mut self.row_hashes);
        }
        let mut text_bytes = 0;
        let (slots, row_hashes) = (self.slots.as_mut_slice(), &self.row_hashes[..row_groups.len()]);
        for (position, &hash) in row_hashes.iter().enumerate() {
            let slot = probe(slots, &self.group_hashes, hash, PROBES_MAX).ok_or(HandBack::Memory)?;
            if slots[slot] == EMPTY_SLOT {
                slots[slot] = self.group_hashes.len() as u16;
                self.group_hashes.push(hash);
                for column in &mut self.columns {
                    text_bytes += column.add_group(formula.vector(column.operand), texts, position);
                }
                if PAGE_GROUPS_BYTES_MAX < text_bytes {
                    return Err(HandBack::Memory);
                }
            }
            row_groups[position] = slots[slot];
        }
        let is_exact = self
            .columns
            .iter()
            .all(|column| column.verify(formula.vector(column.operand), texts, row_groups));
        if is_exact {
            Ok(text_bytes)
        } else {
            Err(HandBack::Memory)
        }
    }

    /// Forgets the latest groups. No earlier group's probe passes over their slots.
    pub fn truncate(&mut self, groups_count: usize) {
        for group in (groups_count..self.group_hashes.len()).rev() {
            *self.slot_of(group) = EMPTY_SLOT;
        }
        self.group_hashes.truncate(groups_count);
        for column in &mut self.columns {
            column.group_cells.truncate(groups_count);
            column.group_values.truncate(groups_count);
        }
    }

    /// Moves out the keys of a group that is about to be truncated.
    pub fn take(&mut self, group: usize) -> Vec<Value> {
        self.columns
            .iter_mut()
            .map(|column| std::mem::replace(&mut column.group_values[group], Value::Null))
            .collect()
    }

    fn reserve(&mut self, rows_count: usize) {
        let needed = 4 * (self.group_hashes.len() + rows_count);
        if self.slots.len() < needed {
            self.slots = vec![EMPTY_SLOT; needed.next_power_of_two()];
            for group in 0..self.group_hashes.len() {
                *self.slot_of(group) = group as u16;
            }
        }
    }

    fn slot_of(&mut self, group: usize) -> &mut u16 {
        let slot = probe(
            &self.slots,
            &self.group_hashes,
            self.group_hashes[group],
            self.slots.len(),
        );
        &mut self.slots[slot.expect("the table has empty slots")]
    }
}

impl KeyColumn {
    fn hash(&mut self, vector: &Vector, texts: Texts<'_>, hashes: &mut [u64]) {
        let values = vector.values()[..hashes.len()].iter();
        let cells = &mut self.row_cells;
        let number = |bits: i64, scale: u8| Cell {
            word: bits.cast_unsigned(),
            tag: MULTIPLIER.wrapping_mul(u64::from(scale)),
        };
        cells.clear();
        match (self.operand.kind(), vector.shared_scale()) {
            (Kind::Bytes, _) => cells.extend(values.map(|&text| text_cell(texts, text))),
            (_, Some(scale)) => cells.extend(values.map(|&bits| number(bits, scale))),
            (_, None) => cells.extend(
                values
                    .enumerate()
                    .map(|(position, &bits)| number(bits, vector.get(position).scale)),
            ),
        }
        if vector.has_nulls() {
            for (cell, &is_null) in cells.iter_mut().zip(vector.nulls()) {
                cell.tag = if is_null { NULL_TAG } else { cell.tag };
            }
        }
        for (hash, cell) in hashes.iter_mut().zip(cells) {
            *hash = mix(*hash ^ cell.tag, cell.word);
        }
    }

    /// Returns the size of the new text.
    #[cold]
    fn add_group(&mut self, vector: &Vector, texts: Texts<'_>, position: usize) -> usize {
        let value = vector.get(position).value(self.operand.kind(), texts);
        let text_bytes = value.text_bytes();
        self.group_cells.push(self.row_cells[position]);
        self.group_values.push(value);
        text_bytes
    }

    fn verify(&self, vector: &Vector, texts: Texts<'_>, row_groups: &[u16]) -> bool {
        let mut rows = self.row_cells.iter().zip(row_groups).zip(vector.values());
        rows.all(|((cell, &group), &text)| {
            let group = usize::from(group);
            let has_text = || matches!(&self.group_values[group], Value::Bytes(bytes) if bytes == texts.get(text));
            *cell == self.group_cells[group] && (cell.tag != LONG_TEXT_TAG || has_text())
        })
    }
}

/// The slot of the group with this hash, or the empty slot for it.
#[inline]
fn probe(slots: &[u16], group_hashes: &[u64], hash: u64, probes_max: usize) -> Option<usize> {
    let mask = slots.len().wrapping_sub(1);
    let mut sequence = (0..probes_max).map(|distance| ((hash >> 32) as usize).wrapping_add(distance) & mask);
    sequence.find(|&slot| {
        group_hashes
            .get(usize::from(slots[slot]))
            .is_none_or(|&found| found == hash)
    })
}

#[inline]
fn text_cell(texts: Texts<'_>, text: i64) -> Cell {
    if text::length(text) <= PREFIX_BYTES {
        return Cell {
            word: texts.prefix(text),
            tag: 0,
        };
    }
    let bytes = texts.get(text);
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    let hash = words.fold(mix(0, bytes.len() as u64), mix);
    Cell {
        word: mix(hash, word_at(bytes, bytes.len() - 8)),
        tag: LONG_TEXT_TAG,
    }
}

/// Folds a 128-bit product. The seed keeps 0 and -1 from mapping to themselves.
#[inline]
pub(super) fn mix(hash: u64, word: u64) -> u64 {
    const SEED: u64 = 0x243F_6A88_85A3_08D3;
    let product = u128::from(hash ^ word ^ SEED) * u128::from(MULTIPLIER);
    product as u64 ^ (product >> 64) as u64
}
