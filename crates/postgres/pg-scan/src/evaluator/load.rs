//! Decodes a located column into a vector.

use super::batch::Batch;
use super::text::span;
use super::vector::{Scalar, Vector, from_float};
use crate::datum::{bytes_at, plain_header_bytes, short_varlena_bytes, varlena_bytes};
use crate::numeric;
use crate::outcome::HandBack;
use crate::page::Page;
use crate::program::ColumnIndex;
use crate::rows::{MISSING, NULL};
use crate::value::Type;

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Load {
    pub column: ColumnIndex,
    pub data_type: Type,
    /// The value in rows that are older than the column, if a vector can hold it.
    pub missing: Option<Scalar>,
}

impl Load {
    pub fn run(self, page: &Page, batch: &Batch, rows: &[u16], result: &mut Vector) -> Result<(), HandBack> {
        let mut loader = Loader {
            load: self,
            batch,
            rows,
            result,
        };
        match self.data_type {
            Type::Bool => loader.fixed(page, |[byte]| i64::from(byte != 0)),
            Type::Int2 => loader.fixed(page, |bytes| i64::from(i16::from_le_bytes(bytes))),
            Type::Int4 | Type::Date => loader.fixed(page, |bytes| i64::from(i32::from_le_bytes(bytes))),
            Type::Int8 | Type::Timestamp | Type::Float8 => loader.fixed(page, i64::from_le_bytes),
            Type::Float4 => loader.fixed(page, |bytes| from_float(f64::from(f32::from_le_bytes(bytes)))),
            Type::Uuid => loader.unscaled(|offset| Ok(span(offset, 16))),
            Type::Text => loader.unscaled(|offset| content(page, offset).map(|(start, length)| span(start, length))),
            Type::Numeric => loader.numerics(page),
        }
    }
}

/// Tests a located column of any type.
pub(super) fn is_null(batch: &Batch, column: ColumnIndex, is_missing_null: bool, rows: &[u16], result: &mut Vector) {
    let offsets = batch.offsets(column);
    for (value, &row) in result.values_mut().iter_mut().zip(rows) {
        let offset = offsets[usize::from(row)];
        *value = i64::from((offset == NULL) | (is_missing_null & (offset == MISSING)));
    }
}

struct Loader<'a> {
    load: Load,
    batch: &'a Batch,
    rows: &'a [u16],
    result: &'a mut Vector,
}

impl Loader<'_> {
    fn fixed<const BYTES: usize>(&mut self, page: &Page, decode: impl Fn([u8; BYTES]) -> i64) -> Result<(), HandBack> {
        self.unscaled(|offset| Ok(decode(bytes_at(page, offset))))
    }

    fn unscaled(&mut self, read: impl Fn(usize) -> Result<i64, HandBack>) -> Result<(), HandBack> {
        if self.batch.all_store(self.load.column) {
            self.uniform(read)
        } else {
            self.general(|offset| read(offset).map(Scalar::new))
        }
    }

    /// Expects the scale of the first value in all others, as in a column with a declared scale.
    fn numerics(&mut self, page: &Page) -> Result<(), HandBack> {
        let scale_at = |offset| numeric::short_scale(bytes_at(page, offset));
        if self.batch.all_store(self.load.column)
            && let Some(&first) = self.rows.first()
            && let Some(scale) = scale_at(usize::from(self.batch.offsets(self.load.column)[usize::from(first)]))
        {
            let of_scale = |offset| {
                numeric::decode_short(page, offset, scale)
                    .or_else(|| numeric_of_scale(page, offset, scale))
                    .ok_or(())
            };
            if self.uniform(of_scale).is_ok() {
                self.result.set_shared_scale(scale);
                return Ok(());
            }
        }
        self.general(|offset| {
            match scale_at(offset).and_then(|scale| Some((numeric::decode_short(page, offset, scale)?, scale))) {
                Some((bits, scale)) => Ok(Scalar {
                    scale,
                    ..Scalar::new(bits)
                }),
                None => any_numeric(page, offset),
            }
        })
    }

    /// Reads a column that every row stores.
    fn uniform<Error>(&mut self, read: impl Fn(usize) -> Result<i64, Error>) -> Result<(), Error> {
        let offsets = self.batch.offsets(self.load.column);
        for (value, &row) in self.result.values_mut().iter_mut().zip(self.rows) {
            *value = read(usize::from(offsets[usize::from(row)]))?;
        }
        Ok(())
    }

    fn general(&mut self, read: impl Fn(usize) -> Result<Scalar, HandBack>) -> Result<(), HandBack> {
        let offsets = self.batch.offsets(self.load.column);
        self.result
            .try_fill(|position| match offsets[usize::from(self.rows[position])] {
                NULL => Ok(Scalar::NULL),
                MISSING => self.load.missing.ok_or(HandBack::Layout),
                offset => read(usize::from(offset)),
            })
    }
}

/// The offset and length of a varlena without its header.
#[inline]
fn content(page: &Page, offset: usize) -> Result<(usize, usize), HandBack> {
    if let Some(bytes) = short_varlena_bytes(page[offset]) {
        return Ok((offset + 1, usize::from(bytes).wrapping_sub(1)));
    }
    let header_bytes = usize::from(plain_header_bytes(page[offset]).ok_or(HandBack::Toast)?);
    Ok((
        offset + header_bytes,
        varlena_bytes(&page[offset..]).ok_or(HandBack::Layout)? - header_bytes,
    ))
}

#[cold]
fn numeric_of_scale(page: &Page, offset: usize, scale: u8) -> Option<i64> {
    let scalar = any_numeric(page, offset).ok()?;
    (scalar.scale == scale).then_some(scalar.bits)
}

#[cold]
fn any_numeric(page: &Page, offset: usize) -> Result<Scalar, HandBack> {
    let (start, length) = content(page, offset)?;
    numeric::decode(&page[start..start + length])
        .and_then(Scalar::from_decimal)
        .ok_or(HandBack::Numeric)
}
