//! Parameters and results, in a form that both engines share.

/// The value of a parameter or a column.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// SQL's NULL.
    Null,
    /// A Boolean.
    Boolean(bool),
    /// An integer.
    Integer(i64),
    /// A floating-point number.
    Double(f64),
    /// A string, or the text of a type that has no other variant. A timestamp with a time zone is in UTC.
    Text(String),
    /// A binary string.
    Bytes(Vec<u8>),
    /// A PostgreSQL array, whose elements are arrays if it has several dimensions.
    Array(Vec<Value>),
}

/// The types of SQL that callers distinguish.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs, reason = "the variants have the names of SQL's types")]
pub enum SqlType {
    Boolean,
    TinyInt,
    SmallInt,
    Integer,
    BigInt,
    Real,
    Double,
    Decimal,
    Char,
    Varchar,
    Binary,
    Date,
    Time,
    Timestamp,
    Json,
    Uuid,
    /// Any other type. The server infers that of a parameter.
    #[default]
    Other,
}

/// The value for the placeholder `:name`.
pub struct Parameter {
    /// The name, without the colon.
    pub name: String,
    /// The type that PostgreSQL gives the value or its elements. MariaDB converts strings without one.
    pub sql_type: SqlType,
    /// The value.
    pub value: Value,
}

/// A column of a result.
#[derive(Default)]
pub struct Column {
    /// Its name in the result.
    pub label: String,
    /// Its type, or that of its elements.
    pub sql_type: SqlType,
    /// Whether it has arrays.
    pub is_array: bool,
    /// The engine's name for its type.
    pub type_name: String,
    /// Whether it is an unsigned number.
    pub is_unsigned: bool,
    /// The declared number of digits or characters, or zero.
    pub precision: u32,
    /// The declared number of digits after the decimal point.
    pub scale: i32,
    /// The schema of its table. It is empty for an expression.
    pub schema: String,
    /// Its table. It is empty for an expression.
    pub table: String,
    /// Whether it can be NULL, if that is known.
    pub is_nullable: Option<bool>,
    /// Whether the server numbers it.
    pub is_auto_increment: bool,
}

/// What a statement has returned.
#[derive(Default)]
pub struct ResultSet {
    /// It is empty for a statement that returns no rows.
    pub columns: Vec<Column>,
    /// Each row has a value for each column.
    pub rows: Vec<Vec<Value>>,
    /// The sum of [`Value::bytes`] over the rows.
    pub bytes: usize,
    /// The rows that were inserted, updated or deleted.
    pub updated_count: u64,
    /// The first `AUTO_INCREMENT` value that MariaDB has generated.
    pub generated_id: Option<Value>,
}

impl Value {
    /// What a value costs in addition to its text.
    pub const OVERHEAD_BYTES: usize = 32;

    /// Its share of a result's limit.
    pub fn bytes(&self) -> usize {
        let content = match self {
            Value::Text(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(elements) => elements.iter().map(Value::bytes).sum(),
            _ => 0,
        };
        Value::OVERHEAD_BYTES + content
    }
}
