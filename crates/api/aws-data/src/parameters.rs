//! Decodes the parameters of a statement. No error quotes a value.

use anyhow::Result;
use api_service::{Input, refuse};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value as Json;
use sql_client::{Parameter, SqlType, Value};

/// Decodes a list of `SqlParameter`, which may be absent.
pub(crate) fn decode(list: &Json) -> Result<Vec<Parameter>> {
    list.as_array()
        .into_iter()
        .flatten()
        .map(Input)
        .map(parameter)
        .collect()
}

fn parameter(input: Input<'_>) -> Result<Parameter> {
    let name = input.required("name")?.to_owned();
    let Some((own_type, value)) = union(&input.0["value"]) else {
        refuse!(
            "BadRequestException",
            "The parameter {name} must have exactly one valid value."
        );
    };
    let sql_type = match input.text("typeHint") {
        None => own_type,
        Some(_) if !matches!(own_type, SqlType::Varchar | SqlType::Other) => {
            refuse!(
                "BadRequestException",
                "The parameter {name} has a typeHint, so it must be a string."
            )
        }
        Some("DATE") => SqlType::Date,
        Some("DECIMAL") => SqlType::Decimal,
        Some("JSON") => SqlType::Json,
        Some("TIME") => SqlType::Time,
        Some("TIMESTAMP") => SqlType::Timestamp,
        Some("UUID") => SqlType::Uuid,
        Some(_) => refuse!(
            "BadRequestException",
            "A typeHint is DATE, DECIMAL, JSON, TIME, TIMESTAMP or UUID."
        ),
    };
    Ok(Parameter { name, sql_type, value })
}

/// Decodes a `Field` or an `ArrayValue`.
fn union(union: &Json) -> Option<(SqlType, Value)> {
    let mut members = union
        .as_object()?
        .iter()
        .filter(|(name, value)| *name != "isNull" || **value == true);
    let (name, value) = members.next().filter(|_| members.next().is_none())?;
    // The members of an `ArrayValue` are the plurals of those of a `Field`.
    let Some(singular) = name.strip_suffix('s') else {
        return member(name, value);
    };
    let elements = value.as_array()?.iter().map(|element| member(singular, element));
    let (types, elements): (Vec<_>, _) = elements.collect::<Option<_>>()?;
    Some((types.first().copied().unwrap_or_default(), Value::Array(elements)))
}

fn member(name: &str, value: &Json) -> Option<(SqlType, Value)> {
    Some(match name {
        "isNull" => (SqlType::Other, Value::Null),
        "booleanValue" => (SqlType::Boolean, Value::Boolean(value.as_bool()?)),
        "longValue" => (SqlType::BigInt, Value::Integer(value.as_i64()?)),
        "doubleValue" => (
            SqlType::Double,
            Value::Double(value.as_f64().or_else(|| value.as_str()?.parse().ok())?),
        ),
        "stringValue" => (SqlType::Varchar, Value::Text(value.as_str()?.to_owned())),
        "blobValue" => (
            SqlType::Binary,
            Value::Bytes(BASE64_STANDARD.decode(value.as_str()?).ok()?),
        ),
        _ => union(value)?,
    })
}
