//! The error that a client receives.

/// The result of an action.
pub type Result<T> = std::result::Result<T, ApiError>;

/// An error with one of AWS's codes. The service's model gives its HTTP status.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The code on the wire, such as `DBInstanceNotFound`.
    pub code: &'static str,
    /// What went wrong, and what to do.
    pub message: String,
}

impl ApiError {
    /// An error with this code.
    pub fn new(code: &'static str, message: impl Into<String>) -> ApiError {
        let message = message.into();
        ApiError { code, message }
    }

    /// A parameter cannot be used. A service that has another code for this sends its own.
    pub fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new("InvalidParameterValue", message)
    }

    /// A required parameter is absent.
    pub fn missing(name: &str) -> ApiError {
        ApiError::new("MissingParameter", format!("The parameter {name} is required."))
    }

    pub(crate) fn internal(message: String) -> ApiError {
        ApiError::new("InternalFailure", message)
    }
}

/// The beginning of a name that a client has sent, for an error message.
pub(crate) fn abridged(name: &str) -> String {
    name.chars().take(100).collect()
}
