//! The bytes that travel between instances, storage nodes and their peers.
//!
//! [`batch`] is what the log looks like in flight and in a node's journal, with its bytes in [`Batch::encode`];
//! [`message`] is what is asked and answered, [`versions`] what copies take from each other's layers, [`frame`] how messages follow each other on a connection; [`broker`] is what a
//! PostgreSQL backend asks of its instance process.
//!
//! Invariant: decoders are total. Any bytes give a value or an error, and nothing is allocated from an unchecked length.

pub mod batch;
mod batch_codec;
mod batch_compression;
pub mod broker;
pub mod catalog;
pub mod codec;
mod element;
pub mod feed;
pub mod final_pages;
pub mod frame;
pub mod handover;
pub mod lease;
pub mod log;
pub mod message;
mod message_codec;
pub mod scan;
mod sent_page;
mod status;
pub mod stream;
pub mod usage;
pub mod versions;
pub mod writer_epoch;

pub use batch::{Batch, CatalogEntry, Elsewhere, EncodedBatch, FlushHeader, Item};
pub use batch_codec::BATCH_VERSION;
pub use catalog::CatalogKey;
pub use codec::CodecError;
pub use element::Element;
pub use message::{Member, Refusal, Request, Response};
pub use sent_page::SentPage;

#[cfg(test)]
mod tests;
