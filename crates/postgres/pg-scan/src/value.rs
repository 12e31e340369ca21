//! The types and values that the evaluator knows.

/// The type of an expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Type {
    /// `boolean`.
    Bool,
    /// `smallint`.
    Int2,
    /// `integer`.
    Int4,
    /// `bigint`.
    Int8,
    /// `real`.
    Float4,
    /// `double precision`.
    Float8,
    /// `numeric`, with or without a declared scale.
    Numeric,
    /// `date`, in days since 2000-01-01.
    Date,
    /// `timestamp` or `timestamptz`, in microseconds since 2000-01-01.
    Timestamp,
    /// `uuid`.
    Uuid,
    /// `text`, `varchar` or `char(n)` with its padding. Text is compared by its bytes.
    Text,
}

/// A finite `numeric`: `unscaled` divided by ten to the power of `scale`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decimal {
    /// The digits, without the decimal point.
    pub unscaled: i128,
    /// PostgreSQL's display scale, so 1.0 and 1.00 differ.
    pub scale: u8,
}

/// A constant, a grouping key or the value of an aggregate.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// NULL of any type.
    Null,
    /// A boolean as 0 or 1, an integer, a date or a timestamp.
    Integer(i64),
    /// A float of either width.
    Float(f64),
    /// A `numeric`.
    Numeric(Decimal),
    /// Text without its length header, or a UUID.
    Bytes(Vec<u8>),
}

impl Type {
    /// `attlen`, or `None` for a type of variable length.
    pub(crate) fn fixed_bytes(self) -> Option<u16> {
        match self {
            Type::Bool => Some(1),
            Type::Int2 => Some(2),
            Type::Int4 | Type::Float4 | Type::Date => Some(4),
            Type::Int8 | Type::Float8 | Type::Timestamp => Some(8),
            Type::Uuid => Some(16),
            Type::Numeric | Type::Text => None,
        }
    }
}

impl Value {
    /// The length of a text or UUID, and zero for other values.
    pub(crate) fn text_bytes(&self) -> usize {
        match self {
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }
}
