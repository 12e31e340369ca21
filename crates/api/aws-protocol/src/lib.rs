//! The wire protocols of the AWS APIs: shapes, encodings and Signature Version 4.
//!
//! Whatever the protocol, a request is decoded to JSON with the member names of botocore's model, and a result is encoded from such
//! JSON. In it, a timestamp is an RFC 3339 string, a blob is Base64, and a null member is absent. The items of the Data API's long
//! lists stay JSON text.
//!
//! Invariants:
//! - No clock, socket or file is used. Decoders are total.
//! - A decoding error names the member and never quotes its value, which may be a password.

mod cbor;
mod document;
mod error;
mod input;
mod json;
mod message;
pub mod model;
mod query;
pub mod signature;
mod xml;

#[cfg(test)]
mod tests;

pub use error::{ApiError, Result};
pub use input::Input;
pub use message::{Encoding, HttpRequest, HttpResponse, Invocation, Outline};
