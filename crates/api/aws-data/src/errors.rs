//! Gives the failures of logins and statements the Data API's codes.

use api_service::ApiError;
use sql_client::SqlError;

/// The classes of SQLSTATE for a failed connection, a lack of resources, and a server that starts or stops.
const TRANSIENT_CLASSES: [&str; 3] = ["08", "53", "57"];

pub(crate) fn of_login(error: anyhow::Error) -> anyhow::Error {
    let code = match error.downcast_ref::<SqlError>() {
        None => return error,
        Some(SqlError::Server { state, .. }) if state == SqlError::UNKNOWN_DATABASE => "DatabaseNotFoundException",
        Some(SqlError::Server { state, .. }) if !TRANSIENT_CLASSES.iter().any(|class| state.starts_with(class)) => {
            "DatabaseErrorException"
        }
        Some(SqlError::Invalid(_)) => "BadRequestException",
        Some(_) => "DatabaseUnavailableException",
    };
    ApiError::new(code, format!("The login has failed: {error}")).into()
}

pub(crate) fn of_statement(error: anyhow::Error) -> anyhow::Error {
    let translated = match error.downcast_ref::<SqlError>() {
        None => return error,
        Some(SqlError::Server { .. } | SqlError::Cancelled) => {
            ApiError::new("DatabaseErrorException", error.to_string())
        }
        Some(SqlError::Invalid(message)) => ApiError::invalid(message),
        Some(SqlError::TooLarge) => ApiError::new(
            "UnsupportedResultException",
            "The result exceeds the size limit. Select fewer rows or columns.",
        ),
        Some(SqlError::Connection(cause)) => ApiError::new(
            "DatabaseErrorException",
            format!("The connection was lost, and the outcome of the request is unknown: {cause}; SQLState: 08007"),
        ),
    };
    translated.into()
}
