//! Why a request, or one row of it, has no result.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What went wrong. An engine derives its error code from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Class {
    /// The name is not registered, or the service does not know it.
    NotFound,
    /// An argument is invalid, or the service rejected it.
    InvalidInput,
    /// The registered protocol cannot serve this function.
    Unsupported,
    /// The service refused the credentials, or the registration does not permit the request.
    Denied,
    /// The service or the gateway cannot be reached.
    Unavailable,
    /// The service did not answer in time.
    Timeout,
    /// The service or the gateway has too many requests.
    Throttled,
    /// A request or a response exceeds a limit.
    TooLarge,
    /// The response does not follow the protocol.
    InvalidResponse,
    /// The model, the function or the service reported an error.
    Failed,
    /// The caller stopped waiting.
    Cancelled,
}

/// An error for the SQL client. It contains no credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// What went wrong.
    pub class: Class,
    /// A lowercase phrase without a final period.
    pub message: String,
    /// A sentence that says what to do next.
    pub hint: Option<String>,
}

impl Failure {
    /// A failure without a hint. NUL bytes are replaced, because the engines take C strings.
    pub fn new(class: Class, message: impl Into<String>) -> Failure {
        Failure {
            class,
            message: message.into().replace('\0', " "),
            hint: None,
        }
    }

    /// Adds what to do next.
    pub fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hint = Some(hint.into().replace('\0', " "));
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
