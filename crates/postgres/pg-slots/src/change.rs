//! A change of a slot, as the data of a `LogicalMessage` WAL record.
//!
//! The message belongs to no database. No decoder passes it on, and `pg_logical_emit_message` cannot imitate it.

use bytes::Bytes;
use units::Lsn;
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element, layout};

use crate::state::State;

const PREFIX: &[u8] = b"borealis.slot\0";

/// What has happened to a logical slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// PostgreSQL has created or saved it.
    Saved {
        /// What PostgreSQL has written.
        state: State,
        /// The file at [`State::snapshot_path`]. Without it, decoding would skip the transactions that begin next.
        snapshot: Option<Bytes>,
    },
    /// Its consumer has connected, confirmed changes, or left.
    Progressed {
        /// The slot.
        name: String,
        /// Its values now.
        progress: Progress,
    },
    /// It has exceeded a limit.
    Invalidated {
        /// The slot.
        name: String,
        /// Which limit.
        reason: Invalidation,
    },
    /// The slot of this name no longer exists.
    Dropped(String),
}

/// What changes without PostgreSQL saving the slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// See [`State::confirmed_lsn`].
    pub confirmed: Lsn,
    /// A process is using the slot.
    pub is_active: bool,
    /// The value of `borealis.max_slot_wal_keep_size`.
    pub retained_bytes_max: u64,
}

/// Why a slot cannot continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Invalidation {
    /// It has retained too much WAL.
    WalLimit,
    /// It has retained too many mappings.
    MappingLimit,
    /// It was created on another volume, so its consumer may have seen another history.
    OtherVolume,
    /// A release without logical replication has written to the volume.
    WalLevel,
}

layout! { enum Change {
    0 => Saved { state, snapshot }, 1 => Progressed { name, progress }, 2 => Invalidated { name, reason }, 3 => Dropped(name)
} }
layout! { struct Progress { confirmed, is_active, retained_bytes_max } }
layout! { enum Invalidation { 0 => WalLimit, 1 => MappingLimit, 2 => OtherVolume, 3 => WalLevel } }

impl Change {
    /// The record's data: an `xl_logical_message` (message.h) that is not transactional.
    pub fn encode(&self) -> Vec<u8> {
        let message = encode(self);
        let header = [0, PREFIX.len() as u64, message.len() as u64].map(u64::to_le_bytes);
        [header.as_flattened(), PREFIX, &message].concat()
    }

    /// `None` if the record is any other message.
    pub fn decode(data: &[u8]) -> Result<Option<Change>, CodecError> {
        let rest = data.get(24..).filter(|_| data.starts_with(&[0; 4]));
        let message = rest.and_then(|rest| rest.strip_prefix(PREFIX));
        message.map(Bytes::copy_from_slice).map(decode).transpose()
    }
}

impl Invalidation {
    /// Completes the sentence "The slot is invalid, because …".
    pub fn reason(self) -> &'static str {
        match self {
            Invalidation::WalLimit => "it retained more WAL than borealis.max_slot_wal_keep_size",
            Invalidation::MappingLimit => "it retained too many row mappings of rewritten catalogs",
            Invalidation::OtherVolume => {
                "it predates a clone, a restore, a backtrack or a change of the primary region"
            }
            Invalidation::WalLevel => "the cluster has run without logical replication",
        }
    }
}

pub(crate) fn encode(value: &impl Element) -> Bytes {
    let mut out = Writer::default();
    value.write(&mut out);
    out.finish()
}

pub(crate) fn decode<T: Element>(bytes: Bytes) -> Result<T, CodecError> {
    let mut input = Reader::new(bytes);
    let value = T::read(&mut input, "replication slot")?;
    input.finish().map(|()| value)
}
