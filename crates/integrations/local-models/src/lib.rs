//! The models for embeddings and sentiment that run on the database's own host, in ONNX Runtime.
//!
//! Invariants:
//! - A model's file has its name only once it is complete and matches its pinned checksum.
//! - Only [`pull`] uses the network.
//! - A text's result does not depend on the other texts of its batch.

mod catalog;
pub mod config;
mod download;
mod encoder;
mod error;
mod models;
mod pull;
mod runtime;
mod staging;
mod tokenizer;

pub use catalog::Kind;
pub use error::Error;
pub use models::{Embedding, Models, Sentiment, check_language};
pub use pull::{Source, pull};
