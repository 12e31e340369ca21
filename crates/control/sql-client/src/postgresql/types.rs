//! PostgreSQL's built-in types, and the text of their values.

use std::iter::Peekable;
use std::str::Chars;

use jiff::Timestamp;
use postgres::types::Type;

use crate::driver::{Result, SqlError};
use crate::values::{Column, Parameter, SqlType, Value};

/// Each type with its array type. A parameter gets the first that fits.
static TYPES: [(SqlType, Type, Type); 20] = [
    (SqlType::Boolean, Type::BOOL, Type::BOOL_ARRAY),
    (SqlType::SmallInt, Type::INT2, Type::INT2_ARRAY),
    (SqlType::Integer, Type::INT4, Type::INT4_ARRAY),
    (SqlType::BigInt, Type::INT8, Type::INT8_ARRAY),
    (SqlType::BigInt, Type::OID, Type::OID_ARRAY),
    (SqlType::Real, Type::FLOAT4, Type::FLOAT4_ARRAY),
    (SqlType::Double, Type::FLOAT8, Type::FLOAT8_ARRAY),
    (SqlType::Decimal, Type::NUMERIC, Type::NUMERIC_ARRAY),
    (SqlType::Char, Type::BPCHAR, Type::BPCHAR_ARRAY),
    (SqlType::Varchar, Type::VARCHAR, Type::VARCHAR_ARRAY),
    (SqlType::Varchar, Type::TEXT, Type::TEXT_ARRAY),
    (SqlType::Varchar, Type::NAME, Type::NAME_ARRAY),
    (SqlType::Binary, Type::BYTEA, Type::BYTEA_ARRAY),
    (SqlType::Date, Type::DATE, Type::DATE_ARRAY),
    (SqlType::Time, Type::TIME, Type::TIME_ARRAY),
    (SqlType::Timestamp, Type::TIMESTAMP, Type::TIMESTAMP_ARRAY),
    (SqlType::Timestamp, Type::TIMESTAMPTZ, Type::TIMESTAMPTZ_ARRAY),
    (SqlType::Json, Type::JSONB, Type::JSONB_ARRAY),
    (SqlType::Json, Type::JSON, Type::JSON_ARRAY),
    (SqlType::Uuid, Type::UUID, Type::UUID_ARRAY),
];
/// `VARHDRSZ`, which type modifiers include.
const MODIFIER_OFFSET: i32 = 4;

/// Zero lets the server infer the type.
pub(super) fn oid(parameter: &Parameter) -> u32 {
    match (
        TYPES.iter().find(|(sql_type, ..)| *sql_type == parameter.sql_type),
        &parameter.value,
    ) {
        (Some((_, _, array)), Value::Array(_)) => array.oid(),
        (Some((_, scalar, _)), _) => scalar.oid(),
        (None, _) => 0,
    }
}

/// The type's name is empty unless it is built in.
pub(super) fn column(label: &str, oid: u32, modifier: i32) -> Column {
    let found = TYPES
        .iter()
        .find(|(_, scalar, array)| scalar.oid() == oid || array.oid() == oid);
    let sql_type = found.map_or(SqlType::Other, |(sql_type, ..)| *sql_type);
    let type_name = Type::from_oid(oid)
        .map(|known| known.name().to_owned())
        .unwrap_or_default();
    let (precision, scale) = match (sql_type, modifier.saturating_sub(MODIFIER_OFFSET).max(0)) {
        // PostgreSQL 15, numeric_typmod_precision and numeric_typmod_scale.
        (SqlType::Decimal, packed) => (packed >> 16, ((packed & 0x7ff) ^ 1024) - 1024),
        (SqlType::Char | SqlType::Varchar, length) => (length, 0),
        _ => (0, 0),
    };
    Column {
        label: label.to_owned(),
        sql_type,
        // An array of boxes has another delimiter, and stays text.
        is_array: type_name.starts_with('_') && oid != Type::BOX_ARRAY.oid(),
        type_name,
        precision: precision.unsigned_abs(),
        scale,
        ..Column::default()
    }
}

/// The text of a parameter, unless it is NULL.
pub(super) fn encode(value: &Value) -> Option<String> {
    let element = |value| match (value, encode(value)) {
        (_, None) => "NULL".to_owned(),
        (&Value::Array(_), Some(text)) => text,
        (_, Some(text)) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
    };
    Some(match value {
        Value::Null => return None,
        Value::Boolean(flag) => flag.to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Double(number) => format!("{number:e}"),
        Value::Text(text) => text.clone(),
        Value::Bytes(bytes) => {
            let digits = bytes
                .iter()
                .flat_map(|byte| [byte >> 4, byte & 15])
                .filter_map(|digit| char::from_digit(digit.into(), 16));
            "\\x".chars().chain(digits).collect()
        }
        Value::Array(elements) => format!("{{{}}}", Vec::from_iter(elements.iter().map(element)).join(",")),
    })
}

/// Gives the text of a value its column's type.
pub(super) fn decode(value: Value, column: &Column, bytes_max: usize) -> Result<Value> {
    match value {
        Value::Text(text) if column.is_array => {
            // Bounds that do not begin at one precede the brace.
            let mut letters = text.split_once('{').unwrap_or_default().1.chars().peekable();
            array(&mut letters, column.sql_type, &mut (bytes_max / Value::OVERHEAD_BYTES))
        }
        Value::Text(text) => Ok(scalar(text, column.sql_type)),
        value => Ok(value),
    }
}

fn scalar(text: String, sql_type: SqlType) -> Value {
    let decoded = match sql_type {
        SqlType::Boolean => Some(Value::Boolean(text == "t")),
        SqlType::SmallInt | SqlType::Integer | SqlType::BigInt => text.parse().ok().map(Value::Integer),
        SqlType::Real | SqlType::Double => text.parse().ok().map(Value::Double),
        SqlType::Binary => hexadecimal(&text).map(Value::Bytes),
        // A timestamp without a time zone, and `infinity`, stay as they are.
        SqlType::Timestamp => text
            .parse()
            .ok()
            .map(|at: Timestamp| Value::Text(at.strftime("%F %T%.f").to_string())),
        _ => None,
    };
    decoded.unwrap_or(Value::Text(text))
}

fn hexadecimal(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("\\x")?;
    (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
        .collect()
}

/// Reads what follows an opening brace, as `array_out` writes it.
fn array(letters: &mut Peekable<Chars<'_>>, sql_type: SqlType, elements_left: &mut usize) -> Result<Value> {
    let mut elements = Vec::new();
    while let Some(first) = letters.find(|letter| *letter != ',').filter(|letter| *letter != '}') {
        *elements_left = elements_left.checked_sub(1).ok_or(SqlError::TooLarge)?;
        let mut text = String::new();
        elements.push(match first {
            '{' => array(letters, sql_type, elements_left)?,
            '"' => {
                while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
                    text.extend(if letter == '\\' { letters.next() } else { Some(letter) });
                }
                scalar(text, sql_type)
            }
            _ => {
                text.push(first);
                text.extend(std::iter::from_fn(|| letters.next_if(|letter| !",}".contains(*letter))));
                if text == "NULL" {
                    Value::Null
                } else {
                    scalar(text, sql_type)
                }
            }
        });
    }
    Ok(Value::Array(elements))
}
