//! Aurora's extensions that call other services. Every call goes through the model gateway, which holds the URLs and the credentials.

pub mod extensions;
mod gateway;
mod lambda;
pub mod log_redaction;
pub mod ml;
pub mod s3;
