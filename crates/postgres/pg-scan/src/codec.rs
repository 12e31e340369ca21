//! Programs and results as bytes. The layout is in `docs/internals/formats/scan.md`.
//!
//! Invariant: a number that was given to a variant never changes its meaning, so an older node refuses what it does not know.

use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element, layout};

use crate::config::DEPTH_MAX;
use crate::outcome::{HandBack, RowCounts};
use crate::program::{
    Aggregate, Bound, Call, Column, ColumnIndex, Comparison, Encoding, Expression, Function, Operator, Output, Program,
    TextFunction,
};
use crate::time::{TimeFunction, Unit, Zone};
use crate::value::{Decimal, Type, Value};

layout! { struct Program { columns, conditions, join_keys, bound, output } }
layout! { struct Bound { rows_count, is_descending, has_nulls_first } }
layout! { enum Output { 0 => Rows(projection), 1 => Groups { keys, aggregates } } }
layout! { struct Aggregate { function, argument } }
layout! { enum Function { 0 => Count, 1 => Sum, 2 => Min, 3 => Max } }
layout! { enum Operator { 0 => Add, 1 => Subtract, 2 => Multiply, 3 => Divide, 4 => Modulo } }
layout! { enum Comparison { 0 => Equal, 1 => NotEqual, 2 => Less, 3 => LessOrEqual, 4 => Greater, 5 => GreaterOrEqual } }
layout! { enum Encoding { 0 => SingleByte, 1 => Utf8 } }
layout! {
    enum Type {
        0 => Bool, 1 => Int2, 2 => Int4, 3 => Int8, 4 => Float4, 5 => Float8, 6 => Numeric, 7 => Date, 8 => Timestamp,
        9 => Uuid, 10 => Text,
    }
}
layout! { enum Call { 0 => Time { function, zone }, 1 => Text { function, encoding }, 2 => JsonText(path), 3 => Parse(of) } }
layout! { struct Zone { changes, end } }
layout! {
    enum TimeFunction { 0 => Truncate(unit), 1 => Extract(unit), 2 => Bin { stride, origin }, 3 => ToLocal, 4 => ToUtc }
}
layout! {
    enum Unit {
        0 => Second, 1 => Minute, 2 => Hour, 3 => Day, 4 => Week, 5 => Month, 6 => Quarter, 7 => Year, 8 => Dow, 9 => Isodow,
        10 => Doy, 11 => Isoyear, 12 => Epoch,
    }
}
layout! {
    enum TextFunction {
        0 => Length, 1 => Position(part), 2 => Slice { skipped, taken }, 3 => Suffix(count), 4 => TrimStart,
        5 => Part { delimiter, skipped }, 6 => Lower, 7 => Upper,
    }
}
layout! { struct RowCounts { visible, removed_by_conditions, removed_by_bloom_filters, removed_by_bound } }
layout! {
    enum HandBack {
        0 => Visibility, 1 => Toast, 2 => Numeric, 3 => Arithmetic, 4 => Memory, 5 => Layout, 6 => Skipped, 7 => Function,
    }
}

/// Writes the number of a variant and its fields.
macro_rules! variant {
    ($out:ident, $number:literal $(, $field:expr)*) => {{
        $out.u8($number);
        $($field.write($out);)*
    }};
}

/// The bytes of an element.
pub fn encode(element: &impl Element) -> bytes::Bytes {
    let mut out = Writer::default();
    element.write(&mut out);
    out.finish()
}

/// The element that fills `bytes`. `of` names it in an error.
pub fn decode<T: Element>(bytes: bytes::Bytes, of: &'static str) -> Result<T, CodecError> {
    let mut input = Reader::new(bytes);
    let element = T::read(&mut input, of)?;
    input.finish().map(|()| element)
}

impl Element for ColumnIndex {
    fn write(&self, out: &mut Writer) {
        out.varint(self.0.into());
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        input.u16(of).map(ColumnIndex)
    }
}

impl Element for Column {
    fn write(&self, out: &mut Writer) {
        self.fixed_bytes.map(u32::from).write(out);
        out.u8(self.alignment);
        self.missing.write(out);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        Ok(Column {
            fixed_bytes: input.bool(of)?.then(|| input.u16(of)).transpose()?,
            alignment: input.u8(of)?,
            missing: Element::read(input, of)?,
        })
    }
}

impl Element for Value {
    fn write(&self, out: &mut Writer) {
        match self {
            Value::Null => out.u8(0),
            Value::Integer(integer) => variant!(out, 1, integer),
            Value::Float(float) => {
                out.u8(2);
                out.raw(&float.to_le_bytes());
            }
            Value::Numeric(Decimal { unscaled, scale }) => {
                let bits = zigzag(*unscaled);
                variant!(out, 3, bits as u64, (bits >> 64) as u64);
                out.u8(*scale);
            }
            Value::Bytes(bytes) => {
                out.u8(4);
                out.bytes(bytes);
            }
        }
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        Ok(match input.u8(of)? {
            0 => Value::Null,
            1 => Value::Integer(i64::read(input, of)?),
            2 => Value::Float(f64::from_le_bytes(input.array(of)?)),
            3 => Value::Numeric(Decimal {
                unscaled: from_zigzag(u128::from(input.varint(of)?) | u128::from(input.varint(of)?) << 64),
                scale: input.u8(of)?,
            }),
            4 => Value::Bytes(input.bytes(of)?.to_vec()),
            _ => return Err(CodecError::Malformed(of)),
        })
    }
}

impl Element for Expression {
    fn write(&self, out: &mut Writer) {
        match self {
            Expression::Column(index, kind) => variant!(out, 0, index, kind),
            Expression::ColumnIsNull(index) => variant!(out, 1, index),
            Expression::Constant(value, kind) => variant!(out, 2, value, kind),
            Expression::Cast(operand, kind) => variant!(out, 3, operand, kind),
            Expression::Arithmetic(operator, left, right) => variant!(out, 4, operator, left, right),
            Expression::Negate(operand) => variant!(out, 5, operand),
            Expression::Compare(comparison, left, right) => variant!(out, 6, comparison, left, right),
            Expression::In(operand, values) => variant!(out, 7, operand, values),
            Expression::Like(operand, pattern, encoding) => {
                variant!(out, 8, operand);
                out.bytes(pattern);
                encoding.write(out);
            }
            Expression::TrimPadding(operand) => variant!(out, 9, operand),
            Expression::IsNull(operand) => variant!(out, 10, operand),
            Expression::Not(operand) => variant!(out, 11, operand),
            Expression::And(operands) => variant!(out, 12, operands),
            Expression::Or(operands) => variant!(out, 13, operands),
            Expression::Case(arms, otherwise) => variant!(out, 14, arms, otherwise),
            Expression::Call(call, operand) => variant!(out, 15, call, operand),
            Expression::Lookup(operand, pairs, kind) => variant!(out, 16, operand, pairs, kind),
        }
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        read_expression(input, of, 0)
    }
}

fn read_expression(input: &mut Reader, of: &'static str, depth: usize) -> Result<Expression, CodecError> {
    if DEPTH_MAX < depth {
        return Err(CodecError::Malformed("expression depth"));
    }
    let operand = |input: &mut Reader| read_expression(input, of, depth + 1);
    let boxed = |input: &mut Reader| operand(input).map(Box::new);
    Ok(match input.u8(of)? {
        0 => Expression::Column(ColumnIndex::read(input, of)?, Type::read(input, of)?),
        1 => Expression::ColumnIsNull(ColumnIndex::read(input, of)?),
        2 => Expression::Constant(Value::read(input, of)?, Type::read(input, of)?),
        3 => Expression::Cast(boxed(input)?, Type::read(input, of)?),
        4 => Expression::Arithmetic(Operator::read(input, of)?, boxed(input)?, boxed(input)?),
        5 => Expression::Negate(boxed(input)?),
        6 => Expression::Compare(Comparison::read(input, of)?, boxed(input)?, boxed(input)?),
        7 => Expression::In(boxed(input)?, Vec::read(input, of)?),
        8 => Expression::Like(boxed(input)?, input.bytes(of)?.to_vec(), Encoding::read(input, of)?),
        9 => Expression::TrimPadding(boxed(input)?),
        10 => Expression::IsNull(boxed(input)?),
        11 => Expression::Not(boxed(input)?),
        12 => Expression::And(input.list(of, operand)?),
        13 => Expression::Or(input.list(of, operand)?),
        14 => Expression::Case(
            input.list(of, |input| Ok((operand(input)?, operand(input)?)))?,
            boxed(input)?,
        ),
        15 => Expression::Call(Call::read(input, of)?, boxed(input)?),
        16 => Expression::Lookup(boxed(input)?, Vec::read(input, of)?, Type::read(input, of)?),
        _ => return Err(CodecError::Malformed(of)),
    })
}

fn zigzag(value: i128) -> u128 {
    (value << 1 ^ value >> 127).cast_unsigned()
}

fn from_zigzag(bits: u128) -> i128 {
    (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_read_back_at_their_edges() {
        let integers = [i64::MIN, -1, 0, i64::MAX].map(Value::Integer);
        let floats = [f64::NAN, -0.0, f64::INFINITY, 0.1].map(Value::Float);
        let decimals =
            [i128::MIN, -1, 1 << 63, i128::MAX].map(|unscaled| Value::Numeric(Decimal { unscaled, scale: 38 }));
        let values = [integers, floats, decimals].concat();
        let decoded: Vec<Value> = decode(encode(&values), "values").unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{values:?}"));
    }

    #[test]
    fn every_expression_has_its_released_bytes() {
        let leaf = || Box::new(Expression::ColumnIsNull(ColumnIndex(7)));
        let cases: [(Expression, &[u8]); 16] = [
            (Expression::Column(ColumnIndex(300), Type::Uuid), &[0, 172, 2, 9]),
            (Expression::Constant(Value::Integer(-2), Type::Date), &[2, 1, 3, 7]),
            (Expression::Cast(leaf(), Type::Int4), &[3, 1, 7, 2]),
            (
                Expression::Arithmetic(Operator::Modulo, leaf(), leaf()),
                &[4, 4, 1, 7, 1, 7],
            ),
            (Expression::Negate(leaf()), &[5, 1, 7]),
            (
                Expression::Compare(Comparison::Less, leaf(), leaf()),
                &[6, 2, 1, 7, 1, 7],
            ),
            (
                Expression::In(leaf(), vec![Value::Null, Value::Bytes(vec![9])]),
                &[7, 1, 7, 2, 0, 4, 1, 9],
            ),
            (
                Expression::Like(leaf(), vec![b'%'], Encoding::Utf8),
                &[8, 1, 7, 1, b'%', 1],
            ),
            (Expression::TrimPadding(leaf()), &[9, 1, 7]),
            (Expression::IsNull(leaf()), &[10, 1, 7]),
            (Expression::Not(leaf()), &[11, 1, 7]),
            (Expression::And(vec![*leaf()]), &[12, 1, 1, 7]),
            (Expression::Or(Vec::new()), &[13, 0]),
            (
                Expression::Case(vec![(*leaf(), Expression::Not(leaf()))], leaf()),
                &[14, 1, 1, 7, 11, 1, 7, 1, 7],
            ),
            (Expression::Call(Call::Parse(Type::Int8), leaf()), &[15, 3, 3, 1, 7]),
            (
                Expression::Lookup(leaf(), vec![(-2, Value::Null)], Type::Text),
                &[16, 1, 7, 1, 3, 0, 10],
            ),
        ];
        for (expression, bytes) in cases {
            assert_eq!(encode(&expression), bytes);
            assert_eq!(decode(bytes.into(), "expression"), Ok(expression));
        }
    }

    #[test]
    fn nesting_is_limited_before_the_stack_is() {
        let nested = |depth| decode::<Expression>([vec![11; depth], vec![1, 0]].concat().into(), "expression");
        assert!(nested(DEPTH_MAX).is_ok());
        assert_eq!(nested(1 << 20), Err(CodecError::Malformed("expression depth")));
    }
}
