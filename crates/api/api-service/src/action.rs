//! The description of an action, from which requests are dispatched and the reference page is generated.

use std::sync::Arc;

use anyhow::Result;
use aws_protocol::{ApiError, Input};
use control_api::access::KeyLimits;
use serde_json::Value;

use crate::errors;
use crate::host::Host;

/// Carries out an action, and returns its output shape as JSON. [`errors`] says what a client sees of a failure.
pub type Handler = fn(&Call<'_>) -> Result<Value>;

/// What an action needs, or what a caller has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Access {
    /// Reading descriptions and metrics.
    Read,
    /// Changing anything, running SQL, or reading a secret.
    Write,
}

/// One authenticated request.
pub struct Call<'a> {
    /// The directory that the API process serves.
    pub host: &'a Arc<Host>,
    /// The name of the access key that signed it.
    pub key_name: &'a str,
    /// What that key may do.
    pub access: Access,
    /// What that key is limited to. A handler needs it only to leave other clusters out of a list.
    pub limits: &'a KeyLimits,
    /// Its parameters.
    pub input: Input<'a>,
    /// Its part of the memory budget.
    pub memory: &'a ResultMemory,
}

/// Takes the size that a result has reached and its limit, and blocks until the result may grow further.
pub type ResultMemory = Arc<dyn Fn(usize, usize) + Send + Sync>;

/// One action of a service.
#[derive(Clone, Copy)]
pub struct Action {
    /// Its name.
    pub name: &'static str,
    /// What a caller needs.
    pub access: Access,
    /// The parameters that the handler acts on, separated by white space.
    pub parameters: &'static str,
    /// The parameters that have no meaning here. The handler stores them, and descriptions return them.
    pub recorded: &'static str,
    /// `None` if the action is refused.
    pub handler: Option<Handler>,
    /// How it differs from AWS, or why it is refused, in complete sentences.
    pub note: Option<&'static str>,
}

impl Action {
    /// An action that a read-only key may call.
    pub const fn read(name: &'static str, handler: Handler, parameters: &'static str) -> Action {
        Action {
            name,
            access: Access::Read,
            parameters,
            recorded: "",
            handler: Some(handler),
            note: None,
        }
    }

    /// An action for administrators.
    pub const fn write(name: &'static str, handler: Handler, parameters: &'static str) -> Action {
        Action {
            access: Access::Write,
            ..Action::read(name, handler, parameters)
        }
    }

    /// An action that is refused with a reason. One that no table lists is refused without one.
    pub const fn refused(name: &'static str, reason: &'static str) -> Action {
        Action {
            name,
            access: Access::Read,
            parameters: "",
            recorded: "",
            handler: None,
            note: Some(reason),
        }
    }

    /// The same action, which behaves differently from AWS in this way.
    #[must_use]
    pub const fn differs(self, note: &'static str) -> Action {
        Action {
            note: Some(note),
            ..self
        }
    }

    /// The same action, which also accepts these parameters and only records them.
    #[must_use]
    pub const fn records(self, recorded: &'static str) -> Action {
        Action { recorded, ..self }
    }

    /// The parameters that it does not refuse.
    pub fn accepted(&self) -> impl Iterator<Item = &'static str> {
        self.parameters
            .split_whitespace()
            .chain(self.recorded.split_whitespace())
    }

    /// Checks the parameters of an authorized call, and runs the handler.
    pub fn run(&self, call: &Call<'_>) -> Result<Value, ApiError> {
        let name = self.name;
        let Some(handler) = self.handler else {
            let message = format!("Borealis does not support {name}. {}", self.note.unwrap_or_default());
            return Err(ApiError::new("UnsupportedOperation", message.trim_end()));
        };
        let unhandled = self.unhandled(call.input);
        if !unhandled.is_empty() {
            let message = format!("Borealis does not support {} in {name}.", unhandled.join(", "));
            return Err(ApiError::new("InvalidParameterCombination", message));
        }
        handler(call).map_err(errors::for_client)
    }

    /// Clients send false, zero or nothing for a feature that is off, which is also true of a feature that Borealis lacks.
    fn unhandled<'a>(&self, input: Input<'a>) -> Vec<&'a str> {
        let is_handled = |name: &str| self.accepted().any(|accepted| accepted == name);
        let given = input.0.as_object().into_iter().flatten();
        given
            .filter(|(name, value)| !is_handled(name) && !is_off(value))
            .map(|(name, _)| name.as_str())
            .collect()
    }
}

fn is_off(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_on) => !is_on,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_off),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_parameter_without_a_handler_passes_only_if_it_is_off() {
        let action = Action::write("Create", |_| Ok(Value::Null), "Name Port");
        let off = json!({"Name": "a", "Encrypted": false, "Interval": 0, "Logs": {"Types": []}});
        assert!(action.unhandled(Input(&off)).is_empty());
        let on = json!({"Port": 1, "Encrypted": true, "Logs": {"Types": ["audit"]}, "Nam": "a"});
        assert_eq!(action.unhandled(Input(&on)), ["Encrypted", "Logs", "Nam"]);
    }
}
