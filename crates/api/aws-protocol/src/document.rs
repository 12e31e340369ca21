//! The body of a JSON request, whose members are found and measured before any tree is built.
//!
//! A tree takes up to a hundred times the memory of its text, because each object has room for eleven members.

use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};

use crate::error::{ApiError, Result, abridged};
use crate::json::{Converter, Direction};
use crate::model::{Member, Model, Operation, Shape};

/// The Data API's long lists. In an input or an output, each of their items is a string with that item's JSON.
const ENCODED_LISTS: [&str; 3] = ["parameterSets", "records", "updateResults"];
/// The memory of an object in a tree.
pub(crate) const OBJECT_BYTES: usize = 700;
/// The memory of a list with its first items, and of each further value.
const LIST_BYTES: usize = 144;
const VALUE_BYTES: usize = 64;

/// The texts of the members of an operation's input, by their names.
pub(crate) struct Document<'a>(BTreeMap<&'static str, (&'static Member, &'a str)>);

impl<'a> Document<'a> {
    /// Checks the syntax, and the names at the top level.
    pub(crate) fn split(model: &'static Model, operation: &Operation, body: &'a [u8]) -> Result<Document<'a>> {
        let text = str::from_utf8(if body.is_empty() { b"{}" } else { body })
            .map_err(not_json)?
            .trim_ascii();
        parse::<IgnoredAny>(text)?;
        let (Shape::Structure(members), true) = (model.shape(operation.input), text.starts_with('{')) else {
            return Err(ApiError::invalid(format!(
                "The parameter body must be of type {}.",
                operation.input
            )));
        };
        let (mut parts, mut found) = (children(text), BTreeMap::new());
        while let (Some(name), Some(value)) = (parts.next(), parts.next()) {
            let name: String = parse(name)?;
            match members.iter().find(|member| member.name == name) {
                Some(member) => found.insert(member.name, (member, value)),
                None if value == "null" => None,
                None => {
                    return Err(ApiError::invalid(format!(
                        "The parameter {} is unknown.",
                        abridged(&name)
                    )));
                }
            };
        }
        Ok(Document(found))
    }

    /// The members that are strings.
    pub(crate) fn strings(&self) -> Result<Value> {
        let strings = self.0.iter().filter(|(_, (_, text))| text.starts_with('"'));
        strings
            .map(|(name, (_, text))| Ok((*name, parse::<Value>(text)?)))
            .collect()
    }

    /// An estimate of the memory that the decoded input and a handler's copy of its values take.
    pub(crate) fn decoded_bytes(&self) -> usize {
        let count = |text, wanted| punctuation(text).filter(|(_, byte)| *byte == wanted).count();
        let containers = |text| count(text, b'{') * OBJECT_BYTES + count(text, b'[') * LIST_BYTES;
        let of_member = |&(member, text): &(&Member, &'a str)| {
            let containers = match is_encoded_list(member, text) {
                true => children(text).map(containers).max().unwrap_or(0),
                false => containers(text),
            };
            containers + count(text, b',') * VALUE_BYTES + 2 * text.len()
        };
        self.0.values().map(of_member).sum()
    }

    /// Builds the input, and checks it against its shape.
    pub(crate) fn decode(self, model: &Model, operation: &Operation) -> Result<Value> {
        let (converter, mut fields, mut lists) = (Converter::new(model, Direction::Request), Map::new(), Vec::new());
        for (name, (member, text)) in self.0 {
            if let (Shape::List { item, .. }, true) = (model.shape(member.shape), is_encoded_list(member, text)) {
                let encode = |text| Ok(converter.convert(item, name, parse(text)?)?.to_string());
                lists.push((name, children(text).map(encode).collect::<Result<Value>>()?));
            } else {
                fields.insert(name.to_owned(), parse(text)?);
            }
        }
        let mut input = converter.convert(operation.input, "body", fields.into())?;
        for (name, list) in lists {
            input[name] = list;
        }
        Ok(input)
    }
}

/// The body of a JSON response.
pub(crate) fn encode(model: &Model, operation: &Operation, mut output: Value) -> Result<String> {
    let lists = ENCODED_LISTS.map(|name| Some((name, output.as_object_mut()?.remove(name)?)));
    let mut body = Converter::new(model, Direction::Response)
        .convert(operation.output, operation.name, output)?
        .to_string();
    for (name, list) in lists.into_iter().flatten() {
        let items: Option<Vec<&str>> = list
            .as_array()
            .and_then(|items| items.iter().map(Value::as_str).collect());
        let items = items.ok_or_else(|| ApiError::internal(format!("The items of {name} are not encoded.")))?;
        let separator = if body == "{}" { "" } else { "," };
        body.insert_str(1, &format!("\"{name}\":[{}]{separator}", items.join(",")));
    }
    Ok(body)
}

fn is_encoded_list(member: &Member, text: &str) -> bool {
    ENCODED_LISTS.contains(&member.name) && text.starts_with('[')
}

/// The items of a valid list, or the alternating names and values of a valid object.
fn children(text: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut start) = (0, 1);
    punctuation(text).filter_map(move |(index, byte)| {
        let ends_child = depth == 1 && !matches!(byte, b'{' | b'[');
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        let child = ends_child.then(|| text[std::mem::replace(&mut start, index + 1)..index].trim_ascii());
        child.filter(|child| !child.is_empty())
    })
}

/// The brackets, commas and colons outside of strings, with their offsets.
fn punctuation(text: &str) -> impl Iterator<Item = (usize, u8)> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.bytes().enumerate().filter(move |&(_, byte)| {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        !is_quoted && matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':')
    })
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_str(text).map_err(not_json)
}

fn not_json(error: impl std::fmt::Display) -> ApiError {
    ApiError::new("SerializationException", format!("The body is not JSON: {error}."))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::RDS_DATA;

    #[test]
    fn punctuation_in_strings_does_not_split_a_value() {
        let parts = [r#""a\\""#, r#"[1, {"b": "\"],"}]"#, r#""é:""#, "{}"];
        let text = format!("{{ {}:{} ,\n{} : {}}}", parts[0], parts[1], parts[2], parts[3]);
        assert_eq!(Vec::from_iter(children(&text)), parts);
        assert_eq!(children("[ ]").count(), 0);
    }

    #[test]
    fn a_batch_is_checked_and_measured_one_set_at_a_time() -> Result<()> {
        let operation = RDS_DATA.operation("BatchExecuteStatement").unwrap();
        let decode = |sets: Value| {
            let body = json!({"resourceArn": "r", "secretArn": "s", "sql": "q", "parameterSets": sets}).to_string();
            let document = Document::split(&RDS_DATA, operation, body.as_bytes())?;
            assert_eq!(
                document.strings()?,
                json!({"resourceArn": "r", "secretArn": "s", "sql": "q"})
            );
            Result::Ok((document.decoded_bytes(), document.decode(&RDS_DATA, operation)?))
        };
        let parameter = json!({"name": "a", "value": {"longValue": 1}});
        let (narrow_bytes, input) = decode(json!(vec![[&parameter]; 100]))?;
        assert_eq!(input["parameterSets"][99], json!([parameter]).to_string());
        assert!(5 * narrow_bytes < decode(json!([vec![&parameter; 100]]))?.0);
        assert!(decode(json!([[{"name": 1}]])).is_err() && decode(json!(["[]"])).is_err());
        assert_eq!(
            encode(&RDS_DATA, operation, json!({"updateResults": ["{}", "{}"]}))?,
            r#"{"updateResults":[{},{}]}"#
        );
        Ok(())
    }
}
