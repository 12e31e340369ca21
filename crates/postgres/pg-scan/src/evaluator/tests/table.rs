//! Builds heap pages as `heap_fill_tuple` and `PageAddItem` do, and the expressions to run on them.

use crate::page::{ITEMS_MAX, Page};
use crate::partial_state;
use crate::program::{Aggregate, Column, ColumnIndex, Comparison, Expression, Function, Operator, Output, Program};
use crate::value::{Decimal, Type, Value};

/// A text with this content is stored as a TOAST pointer.
pub const EXTERNAL: &[u8] = b"external";
/// A text with this content is marked as compressed.
pub const COMPRESSED: &[u8] = b"compressed";

/// A row may be shorter than its table. In a `numeric` column, `Value::Bytes` is the stored content.
pub type Row = Vec<Value>;

pub struct Table {
    pub types: Vec<Type>,
    pub columns: Vec<Column>,
    /// Whether varlenas and `numeric` have their long headers even where short ones would do.
    pub has_long_headers: bool,
}

impl Table {
    pub fn new(types: &[Type]) -> Table {
        let column = |data_type: &Type| {
            let (fixed_bytes, alignment) = match data_type {
                Type::Bool => (Some(1), 1),
                Type::Int2 => (Some(2), 2),
                Type::Int4 | Type::Float4 | Type::Date => (Some(4), 4),
                Type::Int8 | Type::Float8 | Type::Timestamp => (Some(8), 8),
                Type::Uuid => (Some(16), 1),
                Type::Numeric | Type::Text => (None, 4),
            };
            Column {
                fixed_bytes,
                alignment,
                missing: Some(Value::Null),
            }
        };
        Table {
            types: types.to_vec(),
            columns: types.iter().map(column).collect(),
            has_long_headers: false,
        }
    }

    pub fn column(&self, index: usize) -> Expression {
        Expression::Column(ColumnIndex(index as u16), self.types[index])
    }

    pub fn select(&self, projection: &[u16], conditions: Vec<Expression>) -> Program {
        let output = Output::Rows(projection.iter().copied().map(ColumnIndex).collect());
        Program {
            columns: self.columns.clone(),
            conditions,
            join_keys: Vec::new(),
            bound: None,
            output,
        }
    }

    pub fn group(&self, keys: Vec<Expression>, aggregates: Vec<(Function, Expression)>) -> Program {
        let aggregates = aggregates
            .into_iter()
            .map(|(function, argument)| Aggregate { function, argument })
            .collect();
        Program {
            output: Output::Groups { keys, aggregates },
            ..self.select(&[], Vec::new())
        }
    }

    pub fn page(&self, rows: &[Row]) -> Page {
        let (page, count) = self.fill(rows);
        assert_eq!(count, rows.len(), "the rows fit in a page");
        page
    }

    /// A page with as many of the rows as fit, and their number.
    pub fn fill(&self, rows: &[Row]) -> (Page, usize) {
        let mut page: Page = [0; _];
        let (mut lower, mut upper) = (24, page.len());
        for tuple in rows.iter().take(ITEMS_MAX).map(|row| self.tuple(row)) {
            if upper < lower + 4 + tuple.len().next_multiple_of(8) {
                break;
            }
            upper -= tuple.len().next_multiple_of(8);
            page[upper..][..tuple.len()].copy_from_slice(&tuple);
            page[lower..][..4].copy_from_slice(&((upper | 1 << 15 | tuple.len() << 17) as u32).to_le_bytes());
            lower += 4;
        }
        page[12..20].copy_from_slice(
            [lower as u16, upper as u16, 8192, 8196]
                .map(u16::to_le_bytes)
                .as_flattened(),
        );
        (page, (lower - 24) / 4)
    }

    /// The stored bytes of a value that is not NULL, and their alignment.
    pub fn datum(&self, index: usize, value: &Value) -> (Vec<u8>, usize) {
        let column = &self.columns[index];
        let content = match value {
            Value::Null => unreachable!("NULL has no datum"),
            Value::Integer(value) => value.to_le_bytes().to_vec(),
            Value::Float(value) if self.types[index] == Type::Float4 => (*value as f32).to_le_bytes().to_vec(),
            Value::Float(value) => value.to_le_bytes().to_vec(),
            Value::Numeric(value) => numeric_content(*value, self.has_long_headers),
            Value::Bytes(bytes) => bytes.clone(),
        };
        let long = |flags: u32| [&((content.len() as u32 + 4) << 2 | flags).to_le_bytes(), &content[..]].concat();
        match column.fixed_bytes {
            Some(bytes) => (content[..usize::from(bytes)].to_vec(), usize::from(column.alignment)),
            None if content == EXTERNAL => ([&[1, 18][..], &[0xAB; 16]].concat(), 1),
            None if content == COMPRESSED => (long(2), 4),
            None if self.has_long_headers || 126 < content.len() => (long(0), 4),
            None => ([&[(content.len() as u8 + 1) << 1 | 1], &content[..]].concat(), 1),
        }
    }

    fn tuple(&self, row: &Row) -> Vec<u8> {
        let has_nulls = row.contains(&Value::Null);
        let header_bytes = (23 + if has_nulls { row.len().div_ceil(8) } else { 0 }).next_multiple_of(8);
        let mut tuple = vec![0; header_bytes];
        tuple[18..20].copy_from_slice(&(row.len() as u16).to_le_bytes());
        (tuple[20], tuple[22]) = (u8::from(has_nulls), header_bytes as u8);
        for (index, value) in row.iter().enumerate().filter(|(_, value)| **value != Value::Null) {
            if has_nulls {
                tuple[23 + index / 8] |= 1 << (index % 8);
            }
            let (datum, alignment) = self.datum(index, value);
            tuple.resize(tuple.len().next_multiple_of(alignment), 0);
            tuple.extend(datum);
        }
        tuple
    }
}

fn numeric_content(value: Decimal, has_long_header: bool) -> Vec<u8> {
    let short = partial_state::numeric(value);
    if !has_long_header {
        return short;
    }
    let header = u16::from(value.unscaled < 0) << 14 | u16::from(value.scale);
    let weight = i16::from(short[0]) << 9 >> 9;
    [&header.to_le_bytes(), &weight.to_le_bytes(), &short[2..]].concat()
}

pub fn numeric(text: &str) -> Value {
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len() as u8);
    Value::Numeric(Decimal {
        unscaled: text.replace('.', "").parse().unwrap(),
        scale,
    })
}

pub fn text(text: &str) -> Value {
    Value::Bytes(text.into())
}

pub fn compare(left: Expression, comparison: Comparison, right: Expression) -> Expression {
    Expression::Compare(comparison, left.into(), right.into())
}

pub fn arithmetic(left: Expression, operator: Operator, right: Expression) -> Expression {
    Expression::Arithmetic(operator, left.into(), right.into())
}
