//! Encodes the result of a statement as records or as JSON text.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{Input, ResultMemory, refuse};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};
use sql_client::{Column, Connection, Parameter, ResultOptions, ResultSet, SqlError, SqlType, Value};

use crate::config::{FORMATTED_BYTES_MAX, RESULT_BYTES_MAX};
use crate::errors;

/// `java.sql.Types.ARRAY`.
const JDBC_ARRAY: i32 = 2003;

/// How a request wants its result.
#[derive(Clone, Copy, Default)]
pub(crate) struct Format {
    is_json: bool,
    has_metadata: bool,
    has_decimals_as_numbers: bool,
    has_longs_as_strings: bool,
}

impl Format {
    pub(crate) fn of(input: Input<'_>) -> Result<Format> {
        let options = Input(&input.0["resultSetOptions"]);
        Ok(Format {
            is_json: is_second(input, "formatRecordsAs", ["NONE", "JSON"])?,
            has_metadata: input.flag("includeResultMetadata") == Some(true),
            has_decimals_as_numbers: is_second(options, "decimalReturnType", ["STRING", "DOUBLE_OR_LONG"])?,
            has_longs_as_strings: is_second(options, "longReturnType", ["LONG", "STRING"])?,
        })
    }

    /// Runs a statement within this format's limit.
    pub(crate) fn run(
        self,
        connection: &mut Connection,
        sql: &str,
        parameters: &[Parameter],
        memory: &ResultMemory,
    ) -> Result<ResultSet> {
        let bytes_max = if self.is_json {
            FORMATTED_BYTES_MAX
        } else {
            RESULT_BYTES_MAX
        };
        let options = ResultOptions {
            bytes_max,
            has_tables: self.has_metadata,
            on_row: &|bytes| memory(bytes, bytes_max),
        };
        Ok(connection.run(sql, parameters, options)?)
    }

    /// The response to `ExecuteStatement`.
    pub(crate) fn response(self, result: ResultSet) -> Result<Json> {
        let mut response = json!({"numberOfRecordsUpdated": result.updated_count});
        if result.columns.is_empty() {
            response["generatedFields"] = self.generated_fields(result);
            return Ok(response);
        }
        if self.has_metadata {
            response["columnMetadata"] = result.columns.iter().map(metadata).collect();
        }
        if self.is_json {
            response["formattedRecords"] = self.formatted(result)?.into();
        } else {
            response["records"] = result
                .rows
                .into_iter()
                .map(|row| self.record(row, &result.columns).to_string())
                .collect();
        }
        Ok(response)
    }

    /// The first row of a `RETURNING` clause, or the `AUTO_INCREMENT` value.
    pub(crate) fn generated_fields(self, result: ResultSet) -> Json {
        match result.rows.into_iter().next() {
            Some(row) => self.record(row, &result.columns),
            None => result
                .generated_id
                .into_iter()
                .map(|id| self.field(id, SqlType::BigInt))
                .collect(),
        }
    }

    /// The text is assembled here, because a JSON map would sort the columns.
    fn formatted(self, ResultSet { columns, rows, .. }: ResultSet) -> Result<String> {
        if BTreeSet::from_iter(columns.iter().map(|column| &column.label)).len() < columns.len() {
            refuse!(
                "UnsupportedResultException",
                "JSON records need a different name for each column."
            );
        }
        let mut text = String::from("[");
        for (index, row) in rows.into_iter().enumerate() {
            let member = |(value, column): (Value, &Column)| {
                format!(
                    "{}:{}",
                    json!(column.label),
                    plain(self.converted(value, column.sql_type))
                )
            };
            text.extend((0 < index).then_some(','));
            text += &format!(
                "{{{}}}",
                Vec::from_iter(row.into_iter().zip(&columns).map(member)).join(",")
            );
            if FORMATTED_BYTES_MAX < text.len() {
                return Err(errors::of_statement(SqlError::TooLarge.into()));
            }
        }
        Ok(text + "]")
    }

    fn record(self, row: Vec<Value>, columns: &[Column]) -> Json {
        row.into_iter()
            .zip(columns)
            .map(|(value, column)| self.field(value, column.sql_type))
            .collect()
    }

    fn field(self, value: Value, sql_type: SqlType) -> Json {
        Json::from_iter([match self.converted(value, sql_type) {
            Value::Null => ("isNull", true.into()),
            value @ Value::Boolean(_) => ("booleanValue", plain(value)),
            value @ Value::Integer(_) => ("longValue", plain(value)),
            value @ Value::Double(_) => ("doubleValue", plain(value)),
            value @ Value::Text(_) => ("stringValue", plain(value)),
            value @ Value::Bytes(_) => ("blobValue", plain(value)),
            value @ Value::Array(_) => ("arrayValue", array(value, self.array_member(sql_type))),
        }])
    }

    fn array_member(self, element_type: SqlType) -> &'static str {
        match element_type {
            SqlType::Boolean => "booleanValues",
            SqlType::SmallInt | SqlType::Integer | SqlType::BigInt if !self.has_longs_as_strings => "longValues",
            SqlType::Real | SqlType::Double => "doubleValues",
            SqlType::Decimal if self.has_decimals_as_numbers => "doubleValues",
            _ => "stringValues",
        }
    }

    /// Applies `resultSetOptions`.
    fn converted(self, value: Value, sql_type: SqlType) -> Value {
        match value {
            Value::Integer(number) if self.has_longs_as_strings => Value::Text(number.to_string()),
            Value::Text(text) if self.has_decimals_as_numbers && sql_type == SqlType::Decimal => {
                let number = text
                    .parse()
                    .map(Value::Integer)
                    .or_else(|_| text.parse().map(Value::Double));
                number.unwrap_or(Value::Text(text))
            }
            Value::Array(elements) => Value::Array(
                elements
                    .into_iter()
                    .map(|element| self.converted(element, sql_type))
                    .collect(),
            ),
            value => value,
        }
    }
}

/// Whether an option has the second of its two values. The first is its default.
fn is_second(input: Input<'_>, name: &str, [first, second]: [&str; 2]) -> Result<bool> {
    match input.text(name).unwrap_or(first) {
        given if given == first || given == second => Ok(given == second),
        _ => refuse!("BadRequestException", "{name} must be {first} or {second}."),
    }
}

fn array(value: Value, member: &str) -> Json {
    Json::from_iter([match value {
        Value::Array(rows) if matches!(rows.first(), Some(Value::Array(_))) => {
            ("arrayValues", rows.into_iter().map(|row| array(row, member)).collect())
        }
        elements => (member, plain(elements)),
    }])
}

fn plain(value: Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Boolean(flag) => flag.into(),
        Value::Integer(number) => number.into(),
        Value::Double(f64::INFINITY) => "Infinity".into(),
        Value::Double(f64::NEG_INFINITY) => "-Infinity".into(),
        Value::Double(number) if number.is_nan() => "NaN".into(),
        Value::Double(number) => number.into(),
        Value::Text(text) => text.into(),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        Value::Array(elements) => elements.into_iter().map(plain).collect(),
    }
}

fn metadata(column: &Column) -> Json {
    use SqlType::*;
    let is_number = matches!(
        column.sql_type,
        TinyInt | SmallInt | Integer | BigInt | Real | Double | Decimal
    );
    let (own_type, element_type) = if column.is_array {
        (JDBC_ARRAY, jdbc_type(column.sql_type))
    } else {
        (jdbc_type(column.sql_type), 0)
    };
    json!({
        "name": column.label,
        "label": column.label,
        "type": own_type,
        "arrayBaseColumnType": element_type,
        "typeName": column.type_name,
        "schemaName": column.schema,
        "tableName": column.table,
        "isAutoIncrement": column.is_auto_increment,
        "isSigned": is_number && !column.is_unsigned,
        "isCurrency": column.type_name == "money",
        "nullable": column.is_nullable.map_or(2, u8::from),
        "precision": column.precision,
        "scale": column.scale,
    })
}

/// The constants of `java.sql.Types`.
fn jdbc_type(sql_type: SqlType) -> i32 {
    match sql_type {
        SqlType::Boolean => -7,
        SqlType::TinyInt => -6,
        SqlType::BigInt => -5,
        SqlType::Binary => -2,
        SqlType::Char => 1,
        SqlType::Decimal => 2,
        SqlType::Integer => 4,
        SqlType::SmallInt => 5,
        SqlType::Real => 7,
        SqlType::Double => 8,
        SqlType::Varchar => 12,
        SqlType::Date => 91,
        SqlType::Time => 92,
        SqlType::Timestamp => 93,
        SqlType::Json | SqlType::Uuid | SqlType::Other => 1111,
    }
}
