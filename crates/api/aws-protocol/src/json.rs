//! Checks JSON against a shape, and converts its timestamps, which are seconds since 1970 on the wire.

use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::error::{ApiError, Result, abridged};
use crate::model::{DEPTH_MAX, Member, Model, Shape};

/// Which way a value travels.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Request,
    Response,
}

/// Converts values of one service.
#[derive(Clone, Copy)]
pub(crate) struct Converter<'a> {
    model: &'a Model,
    direction: Direction,
    depth: usize,
}

impl Converter<'_> {
    pub(crate) fn new(model: &Model, direction: Direction) -> Converter<'_> {
        Converter {
            model,
            direction,
            depth: 0,
        }
    }

    /// `name` is the member that has the value.
    pub(crate) fn convert(mut self, shape: &'static str, name: &str, value: Value) -> Result<Value> {
        self.depth += 1;
        if DEPTH_MAX < self.depth {
            return Err(self.error(format!("The parameter {name} is nested too deeply.")));
        }
        let mistyped = || self.error(format!("The parameter {name} must be of type {shape}."));
        match (self.model.shape(shape), value) {
            (Shape::Structure(members), Value::Object(fields)) => self.structure(members, fields),
            (Shape::List { item, .. }, Value::Array(items)) => {
                items.into_iter().map(|value| self.convert(item, name, value)).collect()
            }
            (Shape::Map(values), Value::Object(entries)) => entries
                .into_iter()
                .map(|(key, value)| Ok((key, self.convert(values, name, value)?)))
                .collect(),
            (Shape::Timestamp, value) => self.timestamp(&value).ok_or_else(mistyped),
            (Shape::String, value @ Value::String(_))
            | (Shape::Boolean, value @ Value::Bool(_))
            | (Shape::Double, value @ Value::Number(_)) => Ok(value),
            (Shape::Integer, value) if value.is_i64() => Ok(value),
            // The Data API returns SQL arrays, which can contain NULL, and floating-point numbers that JSON cannot express.
            (_, Value::Null) if self.direction == Direction::Response => Ok(Value::Null),
            (Shape::Double, value) if matches!(value.as_str(), Some("NaN" | "Infinity" | "-Infinity")) => Ok(value),
            _ => Err(mistyped()),
        }
    }

    fn structure(self, members: &[Member], fields: Map<String, Value>) -> Result<Value> {
        let mut converted = Map::new();
        for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
            let member = members.iter().find(|member| member.name == name);
            let member = member.ok_or_else(|| self.error(format!("The parameter {} is unknown.", abridged(&name))))?;
            converted.insert(name, self.convert(member.shape, member.name, value)?);
        }
        match members
            .iter()
            .find(|member| member.is_required && !converted.contains_key(member.name))
        {
            Some(absent) if self.direction == Direction::Request => Err(ApiError::missing(absent.name)),
            _ => Ok(Value::Object(converted)),
        }
    }

    fn timestamp(self, value: &Value) -> Option<Value> {
        let time = match value {
            Value::String(text) => text.parse().ok()?,
            seconds => Timestamp::from_microsecond((seconds.as_f64()? * 1e6).round() as i64).ok()?,
        };
        Some(match self.direction {
            Direction::Request => time.to_string().into(),
            Direction::Response => (time.as_millisecond() as f64 / 1e3).into(),
        })
    }

    fn error(self, message: String) -> ApiError {
        match self.direction {
            Direction::Request => ApiError::invalid(message),
            Direction::Response => ApiError::internal(format!("The result does not fit its shape. {message}")),
        }
    }
}
