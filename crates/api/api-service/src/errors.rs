//! Gives the errors of handlers and of typed operations AWS's codes.

use aws_protocol::ApiError;
use control_api::{Error, ErrorCode};

/// Returns an [`ApiError`] from the current function: `refuse!("DBClusterNotFoundFault", "DBCluster {name} not found.")`.
#[macro_export]
macro_rules! refuse {
    ($code:expr, $($message:tt)+) => {
        return Err($crate::ApiError::new($code, format!($($message)+)).into())
    };
}

/// Chooses the AWS code for one kind of failure of a typed operation.
pub trait Recode<T> {
    /// If the operation failed with `kind`, the client sees `code` and the operation's message.
    fn recode(self, kind: ErrorCode, code: &'static str) -> anyhow::Result<T>;
}

impl<T> Recode<T> for anyhow::Result<T> {
    fn recode(self, kind: ErrorCode, code: &'static str) -> anyhow::Result<T> {
        self.map_err(|error| match code_of(&error) == Some(kind) {
            true => ApiError::new(code, message(error.into())).into(),
            false => error,
        })
    }
}

/// The code with which a typed operation failed.
pub fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    error.downcast_ref::<Error>().map(|error| error.code)
}

/// An [`ApiError`] passes unchanged. Any other error gets one of the codes that all services share.
pub fn for_client(error: anyhow::Error) -> ApiError {
    use ErrorCode::*;
    let error = match error.downcast::<ApiError>() {
        Ok(chosen) => return chosen,
        Err(error) => Error::from(error),
    };
    let code = match error.code {
        InvalidArgument | InvalidConfiguration | NotFound | AlreadyExists | NotRestorable => "InvalidParameterValue",
        InvalidState | Unsupported | IdempotencyConflict | Cancelled => "InvalidParameterCombination",
        LimitExceeded => "LimitExceeded",
        PermissionDenied => "AccessDenied",
        Busy | NotRunning | Unavailable | Timeout => "ServiceUnavailable",
        Corruption | OutcomeUnknown | Internal => "InternalFailure",
    };
    ApiError::new(code, message(error))
}

fn message(error: Error) -> String {
    match error.hint {
        Some(hint) => format!("{} (hint: {hint})", error.message),
        None => error.message,
    }
}
