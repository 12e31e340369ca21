//! Smithy's RPC v2 protocol, whose documents are those of the JSON protocol in CBOR.

use ciborium::Value as Cbor;
use serde_json::Value;

use crate::error::{ApiError, Result};
use crate::model::{DEPTH_MAX, Model, Shape};

/// The header that requests and responses have.
pub(crate) const HEADER: (&str, &str) = ("smithy-protocol", "rpc-v2-cbor");
/// A body is decoded before its request is authorized, and its tree takes 32 bytes for each value.
const BODY_BYTES_MAX: usize = 256 << 10;
/// The tag of a time in seconds since 1970 (RFC 8949, section 3.4.2).
const EPOCH_TIME: u64 = 1;

/// The JSON text of a request's body.
pub(crate) fn to_json(mut body: &[u8]) -> Result<Vec<u8>> {
    if BODY_BYTES_MAX < body.len() {
        let message = format!("A request in CBOR has at most {BODY_BYTES_MAX} bytes.");
        return Err(ApiError::new("RequestEntityTooLarge", message));
    }
    if body.is_empty() {
        return Ok(Vec::new());
    }
    let mut document: Cbor = ciborium::de::from_reader_with_recursion_limit(&mut body, DEPTH_MAX).map_err(malformed)?;
    if !body.is_empty() || !remove_tags(&mut document) {
        return Err(malformed(()));
    }
    serde_json::to_vec(&document).map_err(malformed)
}

/// Encodes a value that fits its shape. Unlike in JSON, timestamps and floating-point numbers have types of their own.
pub(crate) fn encode(model: &Model, shape: &'static str, value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(&typed(model, shape, value), &mut bytes).expect("a vector has room");
    bytes
}

fn typed(model: &Model, shape: &'static str, value: &Value) -> Cbor {
    let shape = model.shape(shape);
    let shape_within = |name: &str| match shape {
        Shape::Structure(members) => members
            .iter()
            .find(|one| one.name == name)
            .map_or("string", |one| one.shape),
        Shape::List { item, .. } | Shape::Map(item) => item,
        _ => "string",
    };
    match (value, shape) {
        (Value::Null, _) => Cbor::Null,
        (Value::Bool(flag), _) => Cbor::Bool(*flag),
        (Value::String(text), _) => Cbor::Text(text.clone()),
        (Value::Number(number), Shape::Integer) => number.as_i64().map_or(Cbor::Null, Cbor::from),
        (Value::Number(seconds), Shape::Timestamp) => {
            Cbor::Tag(EPOCH_TIME, seconds.as_f64().map_or(Cbor::Null, Cbor::Float).into())
        }
        (Value::Number(number), _) => number.as_f64().map_or(Cbor::Null, Cbor::Float),
        (Value::Array(items), _) => {
            Cbor::Array(items.iter().map(|item| typed(model, shape_within(""), item)).collect())
        }
        (Value::Object(members), _) => {
            let member =
                |(name, value): (&String, _)| (Cbor::Text(name.clone()), typed(model, shape_within(name), value));
            Cbor::Map(members.iter().map(member).collect())
        }
    }
}

/// Returns whether JSON can express the value.
fn remove_tags(value: &mut Cbor) -> bool {
    match value {
        Cbor::Tag(EPOCH_TIME, seconds) => {
            *value = std::mem::replace(&mut **seconds, Cbor::Null);
            remove_tags(value)
        }
        Cbor::Array(items) => items.iter_mut().all(remove_tags),
        Cbor::Map(members) => members
            .iter_mut()
            .all(|(name, value)| name.is_text() && remove_tags(value)),
        Cbor::Float(number) => number.is_finite(),
        Cbor::Null | Cbor::Bool(_) | Cbor::Integer(_) | Cbor::Text(_) => true,
        _ => false,
    }
}

/// The decoder's error can quote a value.
fn malformed<E>(_: E) -> ApiError {
    ApiError::new(
        "SerializationException",
        "The body is not a CBOR document that this service accepts.",
    )
}
