//! The process that calls models, Lambda functions and S3 for one database server.
//!
//! `server` accepts connections, and `dispatch` passes each request to the module of its protocol. Those modules divide rows into
//! HTTP requests with `batch`, and send them through an `endpoint`.
//!
//! Invariants:
//! - The [`registry`] alone decides which servers are contacted, and with which credentials. No redirect is followed.
//! - No error and no [`Report`] contains a credential.
//! - A row gets its own result or an error, never the result of another row.
//! - A Lambda request is sent at most once.

mod batch;
mod bedrock;
mod call;
mod comprehend;
pub mod config;
mod dispatch;
mod endpoint;
mod lambda;
mod local;
mod openai;
mod peer;
mod refusal;
pub mod registry;
mod report;
mod s3;
mod sagemaker;
mod server;
mod slots;
mod titan;
mod vectors;

pub use lambda::FunctionName;
pub use report::{CallKind, CallReport, Report};
pub use s3::decoder::FileDecoder;
pub use server::{refuse_waiting, serve};
