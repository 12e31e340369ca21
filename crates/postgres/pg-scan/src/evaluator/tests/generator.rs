//! Seeded tables, rows and well-typed programs.

use super::model::DAY;
use super::table::{COMPRESSED, EXTERNAL, Row, Table, arithmetic, compare};
use crate::program::Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
use crate::program::Operator::{Add, Divide, Modulo, Multiply, Subtract};
use crate::program::{Call, ColumnIndex, Encoding, Expression, Function, Program, TextFunction};
use crate::value::Type::{Bool, Date, Float4, Float8, Int2, Int4, Int8, Numeric, Text, Timestamp, Uuid};
use crate::value::{Decimal, Type, Value};

const TYPES: [Type; 11] = [
    Bool, Int2, Int4, Int8, Float4, Float8, Numeric, Date, Timestamp, Uuid, Text,
];
const NUMBERS: [Type; 7] = [Int2, Int4, Int8, Float4, Float8, Numeric, Numeric];

pub struct Generator {
    pub table: Table,
    state: u64,
    extreme_percent: usize,
    declared_scale: Option<u8>,
}

impl Generator {
    /// Its table has every type, in a random order.
    pub fn new(case: u64) -> Generator {
        let state = test_support::seed().rotate_left(32) ^ case;
        let mut generator = Generator {
            table: Table::new(&[]),
            state,
            extreme_percent: 0,
            declared_scale: None,
        };
        let mut types = Vec::new();
        for data_type in TYPES.repeat(generator.pick(&[1, 1, 2, 2, 7])) {
            types.insert(generator.below(types.len() + 1), data_type);
        }
        generator.table = Table::new(&types);
        generator.table.has_long_headers = generator.chance(15);
        generator.extreme_percent = generator.pick(&[0, 2, 30]);
        for (index, &data_type) in types.iter().enumerate() {
            generator.table.columns[index].missing = generator.chance(95).then(|| generator.value(data_type, 50));
        }
        generator
    }

    /// SplitMix64.
    pub fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let bits = (self.state ^ self.state >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        (bits ^ bits >> 31) as usize % bound
    }

    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub fn rows(&mut self) -> Vec<Row> {
        let (null_percent, old_percent, toast_percent) =
            (self.pick(&[0, 1, 30]), self.pick(&[0, 0, 20]), self.pick(&[0, 0, 5]));
        self.declared_scale = self.chance(60).then(|| self.below(6) as u8);
        let count_max = self.pick(&[3, 20, 80]);
        self.several(count_max, |this| {
            let (types, width) = (this.table.types.clone(), this.table.types.len());
            let width = if this.chance(old_percent) {
                this.below(width)
            } else {
                width
            };
            let value = |data_type| match data_type {
                Text if this.chance(toast_percent) => Value::Bytes(this.pick(&[EXTERNAL, COMPRESSED]).to_vec()),
                data_type => this.value(data_type, null_percent),
            };
            types.into_iter().take(width).map(value).collect()
        })
    }

    pub fn program(&mut self) -> Program {
        let mut conditions = self.several(2, |this| this.expression(Bool, 3));
        if self.chance(20) {
            let data_type = self.pick(&TYPES);
            let operand = self.expression(data_type, 1);
            conditions.extend(self.several(3, |this| {
                let bound = this.constant(data_type);
                this.comparison(operand.clone(), bound)
            }));
        }
        if self.chance(25) {
            let projection: Vec<_> = (0..self.table.types.len() as u16).filter(|_| self.chance(40)).collect();
            return self.table.select(&projection, conditions);
        }
        // The bits of a computed NaN are unspecified, so float keys are plain columns.
        let keys = self.several(3, |this| match this.pick(&TYPES) {
            data_type @ (Float4 | Float8) => this.expression(data_type, 0),
            data_type => this.expression(data_type, 2),
        });
        let mut aggregates = self.several(3, |this| {
            let function = this.pick(&[
                Function::Count,
                Function::Sum,
                Function::Sum,
                Function::Min,
                Function::Max,
            ]);
            let data_type = this.pick(if function == Function::Sum {
                &NUMBERS[..]
            } else {
                &TYPES
            });
            (function, this.expression(data_type, 2))
        });
        aggregates.extend(aggregates.first().cloned());
        Program {
            conditions,
            ..self.table.group(keys, aggregates)
        }
    }

    pub fn text(&mut self) -> Vec<u8> {
        self.several(4, |this| {
            this.pick(&["a", "a", "b", " ", "é", "€", "😀", "%", "aabaaba", "         "])
        })
        .concat()
        .into()
    }

    pub fn pattern(&mut self) -> (Vec<u8>, Encoding) {
        let parts = self.several(7, |this| {
            this.pick(&["%", "%", "%", "_", "_", "a", "b", "€", "\\%", "\\a"])
        });
        (
            parts.concat().into(),
            self.pick(&[Encoding::SingleByte, Encoding::Utf8]),
        )
    }

    fn several<T>(&mut self, count_max: usize, mut make: impl FnMut(&mut Generator) -> T) -> Vec<T> {
        (0..self.below(count_max + 1)).map(|_| make(self)).collect()
    }

    fn value(&mut self, data_type: Type, null_percent: usize) -> Value {
        let small = self.below(13) as i64 - 6;
        let is_extreme = self.chance(self.extreme_percent);
        match (data_type, is_extreme) {
            _ if self.chance(null_percent) => Value::Null,
            (Bool, _) => Value::Integer(small & 1),
            (Int2 | Int4 | Int8 | Date, false) => Value::Integer(small),
            (Int2, true) => Value::Integer(self.pick(&[i16::MIN, i16::MAX]).into()),
            (Int4, true) => Value::Integer(self.pick(&[i32::MIN, i32::MAX, 32_768]).into()),
            (Int8, true) => Value::Integer(self.pick(&[i64::MIN, i64::MAX, 1 << 31, (1 << 60) + (1 << 36) + 1])),
            (Date, true) => Value::Integer(
                self.pick(&[i32::MIN, i32::MAX, -2_451_545, 106_751_982, 106_751_983, 2_145_031_948])
                    .into(),
            ),
            (Timestamp, false) => Value::Integer(small * DAY / 2),
            (Timestamp, true) => Value::Integer(self.pick(&[i64::MIN, i64::MAX, -1, -2_451_545 * DAY])),
            (Float4, false) => Value::Float((small as f32 / 3.0).into()),
            (Float8, false) => Value::Float(small as f64 / 3.0),
            (Float4, true) => Value::Float(
                self.pick(&[f32::NAN, f32::INFINITY, f32::MIN, -0.0, 1e-45, 1e20])
                    .into(),
            ),
            (Float8, true) => Value::Float(self.pick(&[-f64::NAN, f64::NEG_INFINITY, f64::MAX, -0.0, 5e-324, 1e100])),
            (Numeric, _) => {
                let power = 10_usize.pow(self.below(if is_extreme { 19 } else { 5 }) as u32);
                let factor = if is_extreme { self.below(power) } else { power };
                let scale = self
                    .declared_scale
                    .unwrap_or_else(|| self.below(if is_extreme { 20 } else { 4 }) as u8);
                Value::Numeric(Decimal {
                    unscaled: i128::from(small) * factor as i128,
                    scale,
                })
            }
            (Uuid, _) => Value::Bytes(i128::from(small).to_be_bytes().to_vec()),
            (Text, _) => Value::Bytes(self.text().repeat(if is_extreme { 8 } else { 1 })),
        }
    }

    fn constant(&mut self, data_type: Type) -> Expression {
        Expression::Constant(self.value(data_type, 8), data_type)
    }

    fn expression(&mut self, data_type: Type, depth: usize) -> Expression {
        if depth == 0 || self.chance(20) {
            let columns: Vec<_> = (0..self.table.types.len())
                .filter(|&index| self.table.types[index] == data_type)
                .collect();
            let column = self.pick(&columns);
            return if self.chance(30) {
                self.constant(data_type)
            } else {
                self.table.column(column)
            };
        }
        let depth = depth - 1;
        let cast = |this: &mut Self, sources: &[Type]| {
            let source = this.pick(sources);
            Expression::Cast(this.expression(source, depth).into(), data_type)
        };
        let binary = |this: &mut Self, left, operators: &[_], right| {
            arithmetic(
                this.expression(left, depth),
                this.pick(operators),
                this.expression(right, depth),
            )
        };
        match (data_type, self.below(7)) {
            (Uuid, _) | (_, 0) => {
                let arms = self.several(3, |this| {
                    (this.expression(Bool, depth), this.expression(data_type, depth))
                });
                Expression::Case(arms, self.expression(data_type, depth).into())
            }
            (Bool, _) => self.predicate(depth),
            (Text, 1..=3) | (Int4, 4) => self.text_call(data_type, depth),
            (Text, 4) => {
                let pairs = Vec::from_iter((-6..=6).map(|value| (value, Value::Bytes(self.text()))));
                Expression::Lookup(self.expression(Int4, depth).into(), pairs, Text)
            }
            (Text, _) => Expression::TrimPadding(self.expression(Text, depth).into()),
            (Timestamp, _) => cast(self, &[Date]),
            (Date, 1 | 2) => cast(self, &[Timestamp]),
            (Date, _) => binary(self, Date, &[Add, Subtract], Int4),
            (Int4, 1) => cast(self, &[Bool, Int2, Int8]),
            (Float8, 1) => cast(self, &[Int4, Int8, Float4]),
            (_, 1) => cast(self, &[Int2, Int4, Int8]),
            (_, 2) => Expression::Negate(self.expression(data_type, depth).into()),
            (Int4, 3) => binary(self, Date, &[Subtract], Date),
            (Numeric, _) => binary(self, data_type, &[Add, Subtract, Multiply], data_type),
            (Float4 | Float8, _) => binary(self, data_type, &[Add, Subtract, Multiply, Divide], data_type),
            _ => binary(self, data_type, &[Add, Subtract, Multiply, Divide, Modulo], data_type),
        }
    }

    fn text_call(&mut self, result: Type, depth: usize) -> Expression {
        let (skipped, taken) = (self.below(4) as u32, self.pick(&[0, 1, 3, u32::MAX]));
        let part = self.pick(&["", "a", "aa", "€"]).into();
        let function = match (result, self.below(10)) {
            (Int4, 0..5) => TextFunction::Length,
            (Int4, _) => TextFunction::Position(part),
            (_, 0) => TextFunction::Lower,
            (_, 1) => TextFunction::Upper,
            (_, 2) => TextFunction::TrimStart,
            (_, 3 | 4) => TextFunction::Suffix(taken),
            (_, 5 | 6) => TextFunction::Part {
                delimiter: part,
                skipped,
            },
            _ => TextFunction::Slice { skipped, taken },
        };
        let encoding = Encoding::Utf8;
        Expression::Call(Call::Text { function, encoding }, self.expression(Text, depth).into())
    }

    fn predicate(&mut self, depth: usize) -> Expression {
        let data_type = self.pick(&TYPES);
        match self.below(11) {
            0 => Expression::And(self.several(3, |this| this.expression(Bool, depth))),
            1 => Expression::Or(self.several(3, |this| this.expression(Bool, depth))),
            2 => Expression::Not(self.expression(Bool, depth).into()),
            3 => Expression::IsNull(self.expression(data_type, depth).into()),
            4 => Expression::ColumnIsNull(ColumnIndex(self.below(self.table.types.len()) as u16)),
            5 | 6 => Expression::In(
                self.expression(data_type, depth).into(),
                self.several(9, |this| this.value(data_type, 8)),
            ),
            7 => {
                let (pattern, encoding) = self.pattern();
                Expression::Like(self.expression(Text, depth).into(), pattern, encoding)
            }
            _ => {
                let (left, right) = (self.expression(data_type, depth), self.expression(data_type, depth));
                self.comparison(left, right)
            }
        }
    }

    fn comparison(&mut self, left: Expression, right: Expression) -> Expression {
        compare(
            left,
            self.pick(&[Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual]),
            right,
        )
    }
}
