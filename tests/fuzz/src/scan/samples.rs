//! A table with a column of each type, and programs that together use every kind of expression.

use bytes::Bytes;
use pg_scan::bloom::KeyHash;
use pg_scan::page::Page;
use pg_scan::program::{
    Aggregate, Bound, Call, Column, ColumnIndex, Comparison, Encoding, Expression, Function, Operator, Output, Program,
    TextFunction,
};
use pg_scan::pushdown::Pushdown;
use pg_scan::snapshot::{Snapshot, Transactions};
use pg_scan::time::{DAY, TimeFunction, Unit, Zone};
use pg_scan::value::{Decimal, Type, Value};
use pg_scan::verdicts::Horizon;
use units::{Lsn, PAGE_BYTES, RelationKey};
use wire_format::scan::ScanCommand;

/// The position of the `jsonb` column.
const DOCUMENT: ColumnIndex = ColumnIndex(7);
/// One program of rows and one of groups for each column.
pub(super) const PROGRAMS_COUNT: u8 = 2 * COLUMNS.len() as u8;
/// The page header and the line pointers.
pub(super) const PAGE_HEAD_BYTES: usize = 24 + 4 * TUPLES.len();

/// The type, the alignment and a stored datum. In this order, no datum needs padding.
const COLUMNS: [(Type, u8, &[u8]); 12] = [
    (Type::Int8, 8, &7_i64.to_le_bytes()),
    (Type::Float8, 8, &1.5_f64.to_le_bytes()),
    (Type::Timestamp, 8, &(1_i64 << 50).to_le_bytes()),
    (Type::Int4, 4, &(-40_000_i32).to_le_bytes()),
    (Type::Float4, 4, &0.25_f32.to_le_bytes()),
    (Type::Date, 4, &9000_i32.to_le_bytes()),
    (Type::Text, 4, b"\x30\0\0\0ab\xC3\xA4cd  "),
    // The `jsonb` document `{"k": "1.5"}`.
    (Type::Text, 4, b"\x29\x01\0\0\x20\x01\0\0\x80\x03\0\0\0k1.5\0\0\0"),
    (Type::Int2, 2, &[3, 0]),
    (Type::Bool, 1, &[1]),
    (Type::Uuid, 1, &[9; 16]),
    (Type::Numeric, 4, b"\x0F\x00\x81\x0C\x00\x88\x13"),
];

/// The xmin, the xmax, the number of columns, and the bitmap of those that are not NULL.
const TUPLES: [(u32, u32, u16, u16); 4] = [
    (100, 0, 12, 0xFFF),
    (101, 150, 12, 0x525),
    (2, 0, 4, 0xF),
    (100, 102, 1, 1),
];

struct AllCommitted;

impl Transactions for AllCommitted {
    fn status_page(&self, _: u32) -> Option<Page> {
        Some([0x55; PAGE_BYTES])
    }

    fn was_running(&self, _: u32) -> bool {
        false
    }

    fn is_own(&self, _: u32) -> bool {
        false
    }
}

/// The page without its free space.
pub(super) fn page() -> Vec<u8> {
    let (mut pointers, mut tuples) = (Vec::new(), Vec::new());
    for (xmin, xmax, columns_count, bitmap) in TUPLES {
        let mut tuple = [xmin, xmax].map(u32::to_le_bytes).concat();
        tuple.resize(18, 0);
        tuple.extend(
            [columns_count, u16::from(bitmap + 1 != 1 << columns_count)]
                .map(u16::to_le_bytes)
                .concat(),
        );
        tuple.push(32);
        tuple.extend(bitmap.to_le_bytes());
        tuple.resize(32, 0);
        tuple.extend(
            (0..COLUMNS.len())
                .filter(|at| bitmap >> at & 1 == 1)
                .flat_map(|at| COLUMNS[at].2),
        );
        let length = tuple.len();
        tuple.resize(length.next_multiple_of(8), 0);
        tuples.splice(..0, tuple);
        pointers.extend((((PAGE_BYTES - tuples.len()) | 1 << 15 | length << 17) as u32).to_le_bytes());
    }
    let bounds = [PAGE_HEAD_BYTES, PAGE_BYTES - tuples.len(), PAGE_BYTES, PAGE_BYTES | 4];
    [
        vec![0; 12],
        bounds.map(|bound| (bound as u16).to_le_bytes()).concat(),
        vec![0; 4],
        pointers,
        tuples,
    ]
    .concat()
}

/// A program, a tile and a Bloom filter.
pub(super) fn context(number: u8) -> Vec<Bytes> {
    let mut pushdown = pushdown(&program(number));
    pushdown.set_bloom_filter(0, &[KeyHash::EMPTY.with_integer(7)].into_iter().collect());
    let part = |command| match command {
        ScanCommand::Append(part) => part,
        ScanCommand::Scan { .. } => unreachable!("no run was submitted"),
    };
    pushdown.take_commands().into_iter().map(part).collect()
}

pub(super) fn pushdown(program: &Program) -> Pushdown<impl Transactions + use<>> {
    let snapshot = Snapshot {
        horizon: Horizon {
            oldest: 50,
            xmin: 150,
            end: 200,
            trusts_all_visible: true,
        },
        xmax: 200,
        running: vec![150],
        has_overflowed: false,
        own: None,
    };
    let fork = RelationKey {
        tablespace: 1663,
        database: 5,
        relation: 16384,
    }
    .fork(0);
    Pushdown::new(fork, Lsn::ZERO, program, snapshot, AllCommitted).expect("the program is short")
}

pub(super) fn program(number: u8) -> Program {
    let index = ColumnIndex((number % PROGRAMS_COUNT / 2).into());
    let data_type = COLUMNS[usize::from(index.0)].0;
    let column = || Box::new(Expression::Column(index, data_type));
    let constant = || Box::new(Expression::Constant(value_of(data_type), data_type));
    let (derived, function) = match index {
        DOCUMENT => {
            let member = Expression::Call(Call::JsonText(vec!["k".into()]), column());
            (
                Expression::Call(Call::Parse(Type::Numeric), member.into()),
                Function::Sum,
            )
        }
        _ => derived_from(column, constant, data_type),
    };
    let is_less = Expression::Compare(Comparison::Less, column(), constant());
    let condition = Expression::Or(vec![
        Expression::And(vec![is_less.clone(), Expression::IsNull(derived.clone().into())]),
        Expression::In(column(), vec![value_of(data_type), Value::Null]),
        Expression::Not(Expression::ColumnIsNull(index).into()),
    ]);
    let case = Expression::Case(vec![(is_less, *constant())], column());
    let aggregates = [
        (function, derived),
        (Function::Max, case),
        (Function::Count, *constant()),
    ];
    let stored = |(data_type, alignment, datum): (Type, u8, &[u8])| Column {
        fixed_bytes: (!matches!(data_type, Type::Text | Type::Numeric)).then_some(datum.len() as u16),
        alignment,
        missing: (!datum.contains(&b'k'))
            .then_some(value_of(data_type))
            .or(Some(Value::Null)),
    };
    let bound = Bound {
        rows_count: 2,
        is_descending: true,
        has_nulls_first: false,
    };
    Program {
        columns: COLUMNS.map(stored).into(),
        conditions: vec![condition],
        join_keys: vec![vec![Expression::Column(ColumnIndex(0), Type::Int8)]],
        bound: number.is_multiple_of(2).then(|| (*column(), bound)),
        output: match number % 2 {
            0 => Output::Rows((index.0..COLUMNS.len() as u16).map(ColumnIndex).collect()),
            _ => Output::Groups {
                keys: vec![*column()],
                aggregates: aggregates
                    .map(|(function, argument)| Aggregate { function, argument })
                    .into(),
            },
        },
    }
}

/// An expression that is particular to the type, and an aggregate that accepts it.
fn derived_from(
    column: impl Fn() -> Box<Expression>,
    constant: impl Fn() -> Box<Expression>,
    data_type: Type,
) -> (Expression, Function) {
    let arithmetic = |operator| {
        (
            Expression::Arithmetic(operator, Expression::Negate(column()).into(), constant()),
            Function::Sum,
        )
    };
    match data_type {
        Type::Int2 => arithmetic(Operator::Modulo),
        Type::Int4 => {
            let rank = Expression::Lookup(
                column(),
                vec![(-40_000, Value::Integer(2)), (1, Value::Integer(1))],
                Type::Int4,
            );
            (Expression::Cast(rank.into(), Type::Numeric), Function::Sum)
        }
        Type::Int8 | Type::Float8 => arithmetic(Operator::Divide),
        Type::Float4 | Type::Numeric => arithmetic(Operator::Multiply),
        Type::Date => (
            Expression::Arithmetic(Operator::Subtract, column(), constant()),
            Function::Min,
        ),
        Type::Timestamp => {
            let zone = Zone {
                changes: vec![(-900 * DAY, DAY / 24), (13_000 * DAY, DAY / 12)],
                end: 20_000 * DAY,
            };
            let function = TimeFunction::Truncate(Unit::Month);
            let month = Expression::Call(Call::Time { function, zone }, column());
            (Expression::Cast(month.into(), Type::Date), Function::Min)
        }
        Type::Bool | Type::Uuid => (*column(), Function::Count),
        Type::Text => {
            let (function, encoding) = (TextFunction::Slice { skipped: 1, taken: 5 }, Encoding::Utf8);
            let part = Expression::Call(
                Call::Text { function, encoding },
                Expression::TrimPadding(column()).into(),
            );
            (
                Expression::Like(part.into(), b"b%_\\c%d".into(), encoding),
                Function::Count,
            )
        }
    }
}

fn value_of(data_type: Type) -> Value {
    match data_type {
        Type::Float4 | Type::Float8 => Value::Float(2.0),
        Type::Numeric => Value::Numeric(Decimal {
            unscaled: 123_456_789,
            scale: 3,
        }),
        Type::Text | Type::Uuid => Value::Bytes(vec![b'b'; 16]),
        _ => Value::Integer(1),
    }
}
