//! What a scan computes. A backend writes the program when the scan starts, so parameters appear as constants.

use bytes::Bytes;

use crate::time::{TimeFunction, Zone};
use crate::value::{Type, Value};

/// One scan of one table.
#[derive(Clone, PartialEq, Debug)]
pub struct Program {
    /// The table's columns in their stored order, including dropped ones, at least up to the last one that is used.
    pub columns: Vec<Column>,
    /// A row passes if all are true. Each is evaluated only for the rows that have passed the earlier ones.
    pub conditions: Vec<Expression>,
    /// For each hash join above the scan, its keys. They are tested after the conditions, once the join's Bloom filter is set.
    pub join_keys: Vec<Vec<Expression>>,
    /// The first key of a sort above the scan that keeps only its first rows. It is tested last.
    pub bound: Option<(Expression, Bound)>,
    /// What becomes of the rows that pass.
    pub output: Output,
}

/// How many rows a sort keeps, and how it orders its first key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bound {
    /// `LIMIT` plus `OFFSET`, from 1 to [`BOUND_ROWS_MAX`](crate::config::BOUND_ROWS_MAX).
    pub rows_count: u32,
    /// `DESC`.
    pub is_descending: bool,
    /// `NULLS FIRST`.
    pub has_nulls_first: bool,
}

/// A position in [`Program::columns`], which is the attribute's number minus one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ColumnIndex(pub u16);

/// How a column is stored.
#[derive(Clone, PartialEq, Debug)]
pub struct Column {
    /// `attlen`, or `None` for a type of variable length.
    pub fixed_bytes: Option<u16>,
    /// `attalign` in bytes: 1, 2, 4 or 8.
    pub alignment: u8,
    /// Its value in rows that are older than the column (`attmissingval`), or `None` if no [`Value`] can represent that.
    pub missing: Option<Value>,
}

/// The result of a scan.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// These columns of each row, in ascending order. They may have any type, and stay as they are stored.
    Rows(Vec<ColumnIndex>),
    /// Partial aggregates. Only identical keys share a group; PostgreSQL merges those that are merely equal, such as 1.0 and 1.00.
    Groups {
        /// The `GROUP BY` expressions.
        keys: Vec<Expression>,
        /// The aggregates of each group.
        aggregates: Vec<Aggregate>,
    },
}

/// One aggregate. It ignores NULL arguments.
#[derive(Clone, PartialEq, Debug)]
pub struct Aggregate {
    /// What it computes beside the number of its inputs.
    pub function: Function,
    /// A constant for `count(*)`. A `FILTER` clause becomes a [`Expression::Case`].
    pub argument: Expression,
}

/// An aggregate function.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Function {
    /// `count`.
    Count,
    /// `sum` and `avg`.
    Sum,
    /// `min`.
    Min,
    /// `max`.
    Max,
}

/// An expression with PostgreSQL's semantics. The operands of an operator have one type, so all conversions are explicit.
#[derive(Clone, PartialEq, Debug)]
pub enum Expression {
    /// A column's value.
    Column(ColumnIndex, Type),
    /// Whether a column of any type is NULL. The value is not read, so it may be in TOAST.
    ColumnIsNull(ColumnIndex),
    /// A constant.
    Constant(Value, Type),
    /// A conversion between integers and `numeric`, from an integer to a float, from `real` to `double precision`, from `boolean` to
    /// `integer`, or between `date` and `timestamp` without time zone.
    Cast(Box<Expression>, Type),
    /// Arithmetic on integers, floats or `numeric`, a date plus or minus an `integer`, or the difference of two dates.
    Arithmetic(Operator, Box<Expression>, Box<Expression>),
    /// Unary minus.
    Negate(Box<Expression>),
    /// A comparison.
    Compare(Comparison, Box<Expression>, Box<Expression>),
    /// `IN` with constants of the operand's type, which may include NULL. An empty list gives false.
    In(Box<Expression>, Vec<Value>),
    /// `LIKE` with a constant pattern whose escape character is the backslash.
    Like(Box<Expression>, Vec<u8>, Encoding),
    /// Text without its trailing spaces, which is how `char(n)` is compared and converted to `text`.
    TrimPadding(Box<Expression>),
    /// `IS NULL`.
    IsNull(Box<Expression>),
    /// `NOT`.
    Not(Box<Expression>),
    /// `AND`, evaluated from left to right.
    And(Vec<Expression>),
    /// `OR`, evaluated from left to right.
    Or(Vec<Expression>),
    /// A searched `CASE`: pairs of a condition and a result, and the `ELSE` result.
    Case(Vec<(Expression, Expression)>, Box<Expression>),
    /// A function, which gives NULL for NULL.
    Call(Call, Box<Expression>),
    /// The counterpart of an `integer` in a list, such as the label of an enum's value. An integer that is not listed hands its page back.
    Lookup(Box<Expression>, Vec<(i64, Value)>, Type),
}

/// A function with all its arguments but one.
#[derive(Clone, PartialEq, Debug)]
pub enum Call {
    /// A function of a timestamp.
    Time {
        /// Which one.
        function: TimeFunction,
        /// The zone in which it counts.
        zone: Zone,
    },
    /// A function of a text.
    Text {
        /// Which one.
        function: TextFunction,
        /// The encoding in which it counts characters.
        encoding: Encoding,
    },
    /// `->` for each of these keys, and `->>` for the last. The operand is a `jsonb` column that is read as text.
    JsonText(Vec<Bytes>),
    /// A conversion of a text to a number or a boolean.
    Parse(Type),
}

/// A function of a text.
#[derive(Clone, PartialEq, Debug)]
pub enum TextFunction {
    /// `length`.
    Length,
    /// `strpos` of this text.
    Position(Bytes),
    /// `substring` and `left`.
    Slice {
        /// The characters before the result.
        skipped: u32,
        /// The most characters in it.
        taken: u32,
    },
    /// `right`.
    Suffix(u32),
    /// `ltrim`.
    TrimStart,
    /// `split_part`.
    Part {
        /// What divides the parts.
        delimiter: Bytes,
        /// The parts before the result.
        skipped: u32,
    },
    /// `lower` of ASCII text.
    Lower,
    /// `upper` of ASCII text.
    Upper,
}

/// An arithmetic operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operator {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`, for integers and floats.
    Divide,
    /// `%`, for integers.
    Modulo,
}

/// A comparison operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// `=`
    Equal,
    /// `<>`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

impl Comparison {
    /// Whether it is true for operands in this order.
    #[inline]
    pub(crate) fn holds(self, ordering: std::cmp::Ordering) -> bool {
        match self {
            Comparison::Equal => ordering.is_eq(),
            Comparison::NotEqual => ordering.is_ne(),
            Comparison::Less => ordering.is_lt(),
            Comparison::LessOrEqual => ordering.is_le(),
            Comparison::Greater => ordering.is_gt(),
            Comparison::GreaterOrEqual => ordering.is_ge(),
        }
    }
}

/// The database's encoding, which decides how many bytes a character has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    /// Any encoding with one byte for each character.
    SingleByte,
    /// UTF-8.
    Utf8,
}
