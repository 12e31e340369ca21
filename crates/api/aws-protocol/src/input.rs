//! Access to the parameters of a decoded request.

use jiff::Timestamp;
use serde_json::Value;

use crate::error::{ApiError, Result};

/// A structure of a request. The decoder has checked its members' types, so `None` means that a member is absent.
///
/// It is not `Debug`, because it may hold a password.
#[derive(Clone, Copy)]
pub struct Input<'a>(pub &'a Value);

impl<'a> Input<'a> {
    /// Whether the member is present.
    pub fn has(self, name: &str) -> bool {
        !self.0[name].is_null()
    }

    /// A string.
    pub fn text(self, name: &str) -> Option<&'a str> {
        self.0[name].as_str()
    }

    /// A string that must be present and not empty.
    pub fn required(self, name: &str) -> Result<&'a str> {
        let text = self.text(name).filter(|text| !text.is_empty());
        text.ok_or_else(|| ApiError::missing(name))
    }

    /// A Boolean.
    pub fn flag(self, name: &str) -> Option<bool> {
        self.0[name].as_bool()
    }

    /// An integer.
    pub fn integer(self, name: &str) -> Option<i64> {
        self.0[name].as_i64()
    }

    /// An integer that must lie between two bounds, inclusively.
    pub fn integer_within<T>(self, name: &str, min: T, max: T) -> Result<Option<T>>
    where
        T: TryFrom<i64> + PartialOrd + std::fmt::Display,
    {
        let checked = self.integer(name).map(|value| {
            let value = T::try_from(value).ok().filter(|value| min <= *value && *value <= max);
            value.ok_or_else(|| ApiError::invalid(format!("{name} must be between {min} and {max}.")))
        });
        checked.transpose()
    }

    /// A floating-point number.
    pub fn double(self, name: &str) -> Option<f64> {
        self.0[name].as_f64()
    }

    /// A timestamp.
    pub fn time(self, name: &str) -> Option<Timestamp> {
        self.text(name)?.parse().ok()
    }

    /// A nested structure.
    pub fn structure(self, name: &str) -> Option<Input<'a>> {
        self.0.get(name).map(Input)
    }

    /// A list of structures, which is empty if it is absent.
    pub fn list(self, name: &str) -> Vec<Input<'a>> {
        self.0[name].as_array().into_iter().flatten().map(Input).collect()
    }

    /// A list of strings, which is empty if it is absent.
    pub fn texts(self, name: &str) -> Vec<&'a str> {
        self.list(name).iter().filter_map(|item| item.0.as_str()).collect()
    }
}
