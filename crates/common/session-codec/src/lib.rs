//! The encodings with which a client's session moves between servers of either engine: its state, and its TLS records.
//!
//! Invariant: it links no cryptography, so that each engine can use a library whose license suits it.

pub mod fields;
pub mod fixed;
pub mod handshake;
pub mod record;
