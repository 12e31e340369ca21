//! Encodes results as XML.

use jiff::Timestamp;
use serde_json::Value;

use crate::error::{ApiError, Result};
use crate::model::{Model, Shape};

/// Appends the content of an element that has this shape and this value.
pub(crate) fn write(xml: &mut String, model: &Model, shape: &'static str, value: &Value) -> Result<()> {
    let unfit = |detail: &str| ApiError::internal(format!("The result does not fit the shape {shape}: {detail}"));
    match (model.shape(shape), value) {
        (Shape::Structure(members), Value::Object(fields)) => {
            for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
                let member = members
                    .iter()
                    .find(|member| member.name == name)
                    .ok_or_else(|| unfit(name))?;
                element(xml, model, member.wire_name, member.shape, value)?;
            }
        }
        (Shape::List { item_name, item }, Value::Array(items)) => {
            for value in items {
                element(xml, model, item_name, item, value)?;
            }
        }
        (Shape::Map(values), Value::Object(entries)) => {
            for (key, value) in entries {
                xml.extend(["<entry><key>", &escaped(key), "</key>"]);
                element(xml, model, "value", values, value)?;
                xml.push_str("</entry>");
            }
        }
        (Shape::String, Value::String(text)) => xml.push_str(&escaped(text)),
        (Shape::Timestamp, Value::String(text)) => {
            let time: Timestamp = text.parse().map_err(|_| unfit(text))?;
            xml.push_str(&format!("{time:.3}"));
        }
        (Shape::Boolean, Value::Bool(_)) | (Shape::Double, Value::Number(_)) => xml.push_str(&value.to_string()),
        (Shape::Integer, _) if value.is_i64() => xml.push_str(&value.to_string()),
        _ => return Err(unfit("it has another type")),
    }
    Ok(())
}

/// Appends a whole element.
pub(crate) fn element(xml: &mut String, model: &Model, name: &str, shape: &'static str, value: &Value) -> Result<()> {
    xml.extend(["<", name, ">"]);
    write(xml, model, shape, value).map_err(|error| ApiError::internal(format!("{error}, in {name}")))?;
    xml.extend(["</", name, ">"]);
    Ok(())
}

/// XML 1.0 cannot express most control characters, and one of them in a log would make the whole response unreadable.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '&' => escaped.push_str("&amp;"),
            '\r' => escaped.push_str("&#13;"),
            '\t' | '\n' => escaped.push(character),
            ..' ' | '\u{fffe}' | '\u{ffff}' => escaped.push(char::REPLACEMENT_CHARACTER),
            _ => escaped.push(character),
        }
    }
    escaped
}
