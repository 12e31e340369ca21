//! The parts of a scan's context, which a backend appends and a storage node reads for each request.

use bytes::Bytes;
use wire_format::codec::Reader;
use wire_format::{CodecError, layout};

use crate::codec;
use crate::config::PROGRAM_BYTES_MAX;
use crate::program::Program;
use crate::verdicts::Horizon;

/// Covers the formats of parts and answers, and what the evaluator computes from them. A node refuses any other version.
pub const SCAN_VERSION: u8 = 2;

/// The first part.
#[derive(Clone, PartialEq, Debug)]
pub struct Opening {
    /// The bounds of the snapshot.
    pub horizon: Horizon,
    /// What the scan computes.
    pub program: Program,
}

/// Any later part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Part {
    /// A tile of [verdicts](crate::verdicts).
    Tile {
        /// Its page of `pg_xact`.
        number: u32,
        /// Its runs or codes.
        verdicts: Bytes,
    },
    /// The Bloom filter of a join.
    Filter {
        /// A position in [`Program::join_keys`].
        index: u32,
        /// The filter.
        words: Bytes,
    },
}

layout! { struct Opening { horizon, program } }
layout! { enum Part { 0 => Tile { number, verdicts }, 1 => Filter { index, words } } }

impl Opening {
    /// Its bytes, unless they are more than a node accepts.
    pub fn encode(&self) -> Option<Bytes> {
        let bytes = codec::encode(self);
        (bytes.len() <= PROGRAM_BYTES_MAX).then(|| [&[SCAN_VERSION], &*bytes].concat().into())
    }

    /// The inverse.
    pub fn decode(bytes: &Bytes) -> Result<Opening, CodecError> {
        let mut input = Reader::new(bytes.clone());
        match input.u8("version")? {
            SCAN_VERSION if input.remaining() <= PROGRAM_BYTES_MAX => codec::decode(bytes.slice(1..), "program"),
            SCAN_VERSION => Err(CodecError::Malformed("program length")),
            found => Err(CodecError::Version {
                found,
                spoken: SCAN_VERSION,
            }),
        }
    }
}
