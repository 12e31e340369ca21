//! The error of every operation: a stable code for programs, and a message and a hint for people.

use std::fmt;
use std::io::ErrorKind;

use serde::{Deserialize, Serialize};

/// Separates a message from its hint in text.
const HINT_SEPARATOR: &str = "\nhint:  ";

/// Why an operation failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Error {
    /// What programs branch on.
    pub code: ErrorCode,
    /// What went wrong. The wording may change between releases.
    pub message: String,
    /// What to do next.
    pub hint: Option<String>,
}

/// The kinds of errors. Their names in JSON never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorCode {
    /// An argument is malformed or out of range.
    InvalidArgument,
    /// A settings file or a stored setting cannot be used.
    InvalidConfiguration,
    /// The named resource does not exist.
    NotFound,
    /// The name or the port is taken.
    AlreadyExists,
    /// The resource is in a state that does not allow the operation.
    InvalidState,
    /// Another operation is in progress. A retry can succeed.
    Busy,
    /// A documented limit would be exceeded.
    LimitExceeded,
    /// The cluster's engine, or this release, does not have the feature.
    Unsupported,
    /// The operating system or an object store denied access.
    PermissionDenied,
    /// The cluster's directory is not running.
    NotRunning,
    /// A daemon, a quorum or an object store cannot be reached. A retry can succeed.
    Unavailable,
    /// The operation did not end in time. It may still complete.
    Timeout,
    /// The recovery target is outside the retention period or the backup.
    NotRestorable,
    /// Stored data is missing or damaged.
    Corruption,
    /// The idempotency key was used for a different request.
    IdempotencyConflict,
    /// An earlier attempt with this idempotency key was interrupted, and may have taken effect.
    OutcomeUnknown,
    /// The user declined the confirmation prompt.
    Cancelled,
    /// Any other failure.
    Internal,
}

impl Error {
    /// An error without a hint.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Error {
        Error {
            code,
            message: message.into(),
            hint: None,
        }
    }

    /// The same error with this hint.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Error {
        let hint = Some(hint.into());
        Error { hint, ..self }
    }

    /// The same error, with this hint unless it has one.
    #[must_use]
    pub fn or_hint(self, hint: impl Into<String>) -> Error {
        if self.hint.is_some() {
            self
        } else {
            self.with_hint(hint)
        }
    }

    /// An error that a daemon has reported as text, which may end in a hint.
    pub fn from_text(code: ErrorCode, text: &str) -> Error {
        match text.rsplit_once(HINT_SEPARATOR) {
            Some((message, hint)) => Error::new(code, message).with_hint(hint),
            None => Error::new(code, text),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.hint
            .iter()
            .try_for_each(|hint| write!(f, "{HINT_SEPARATOR}{hint}"))
    }
}

impl std::error::Error for Error {}

/// Joins the messages of all causes. The outermost [`Error`] among them gives the code, and the outermost hint is kept.
impl From<anyhow::Error> for Error {
    fn from(error: anyhow::Error) -> Error {
        let is_denied = |cause: &(dyn std::error::Error + 'static)| {
            let kind = cause.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
            kind == Some(ErrorKind::PermissionDenied)
        };
        let code = match error.downcast_ref::<Error>() {
            Some(typed) => typed.code,
            None if error.chain().any(is_denied) => ErrorCode::PermissionDenied,
            None => ErrorCode::Internal,
        };
        let causes = error.chain().map(|cause| Error::from_text(code, &cause.to_string()));
        let (messages, hints): (Vec<_>, Vec<_>) = causes.map(|cause| (cause.message, cause.hint)).unzip();
        Error {
            code,
            message: messages.join(": "),
            hint: hints.into_iter().flatten().next(),
        }
    }
}

/// Builds an [`Error`]: `error!(NotFound, "there is no {name}"; "`borealis status` shows the instances")`.
///
/// The message, and the optional hint after the semicolon, take arguments as `format!` does.
#[macro_export]
macro_rules! error {
    ($code:ident, $($message:expr),+ $(; $($hint:expr),+)?) => {
        $crate::Error::new($crate::ErrorCode::$code, format!($($message),+))$(.with_hint(format!($($hint),+)))?
    };
}

/// Returns an [`Error`] from the current function. The arguments are those of [`error!`].
#[macro_export]
macro_rules! fail {
    ($($error:tt)+) => {
        return Err($crate::error!($($error)+).into())
    };
}

/// Returns an [`Error`] from the current function unless a condition holds.
#[macro_export]
macro_rules! require {
    ($condition:expr, $($error:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            $crate::fail!($($error)+);
        }
    }};
}

#[cfg(test)]
mod tests {
    use anyhow::Context;

    use super::*;

    #[test]
    fn context_extends_the_message_and_keeps_code_and_hint() {
        let inner = anyhow::Error::from(error!(NotFound, "there is no {}", "x"; "list them"));
        let expected = error!(NotFound, "stop: there is no x"; "list them");
        assert_eq!(Error::from(inner.context("stop")), expected);

        let outer = Err::<(), _>(std::io::Error::other("reset")).context(error!(Unavailable, "no answer"; "retry"));
        let expected = error!(Unavailable, "no answer: reset"; "retry");
        assert_eq!(Error::from(outer.unwrap_err()), expected);
    }

    #[test]
    fn untyped_errors_get_a_code() {
        let denied = anyhow::Error::from(std::io::Error::from(ErrorKind::PermissionDenied)).context("read");
        assert_eq!(Error::from(denied).code, ErrorCode::PermissionDenied);
        assert_eq!(Error::from(anyhow::anyhow!("odd")), error!(Internal, "odd"));
    }
}
