//! What a database server asks of the model gateway, which calls models, Lambda functions and S3 for it.
//!
//! A connection to the Unix socket [`SOCKET`] carries one [`Request`] and its reply, in [`frame`]s. Closing the connection cancels
//! the request.
//!
//! Invariants:
//! - A request names what the operator has registered. It contains no URL, and does not say which cluster sent it.
//! - No reply contains a credential, because the database server is not trusted with one.

mod client;
pub mod config;
pub mod csv;
mod failure;
pub mod frame;
mod request;
pub mod s3;

pub use client::{Connection, Interest};
pub use failure::{Class, Failure};
pub use request::{
    BedrockInput, EmbeddingInput, Invocation, InvocationResult, Output, Request, Rows, Sentiment, SentimentInput,
};

/// The name of the socket in the instance's folder.
pub const SOCKET: &str = "models";
