//! A batch as the journal stores it: unchanged, encrypted or relocated. Layout: `docs/internals/formats/journal.md`.
//!
//! Invariant: recovery and relocation need no key, because a batch's place in the log is stored beside its ciphertext.

use bytes::Bytes;
use encryption::{KeyId, Purpose, key_of};
use units::{GroupId, Lsn, Position, SegmentId};
use wire_format::codec::{Reader, Writer};
use wire_format::{Batch, CodecError, Element, EncodedBatch, layout};

use crate::cipher::Cipher;
use crate::journal_entry::{KIND_BATCH, KIND_ENCRYPTED, KIND_RELOCATED, KIND_RELOCATED_ENCRYPTED, is_encrypted};

/// A batch that the journal holds: all that a segment has to know of it. Its bytes are read when they are asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredBatch {
    /// Its name: where its flush ends.
    pub end: Position,
    /// The group's batch before it.
    pub previous: Position,
    /// How far the durable LSN may go with it, if it has a flush header.
    pub boundary: Option<Lsn>,
    /// The groups that take part in the flush; empty without a flush header.
    pub groups: Vec<GroupId>,
}

impl RecoveredBatch {
    fn of(batch: &Batch) -> RecoveredBatch {
        let header = batch.header.as_ref();
        RecoveredBatch {
            end: batch.position(),
            previous: batch.previous,
            boundary: header.map(|header| header.boundary),
            groups: header.map_or(Vec::new(), |header| header.groups.clone()),
        }
    }
}

layout! { struct RecoveredBatch { end, previous, boundary, groups } }

/// The payload of a journal entry that holds a batch.
pub(crate) struct StoredBatch {
    /// The offset at which a relocated batch was first written.
    pub(crate) relocated_from: Option<u64>,
    /// The encoded [`RecoveredBatch`], if the body is encrypted.
    link: Option<Bytes>,
    body: Bytes,
}

fn context(segment: SegmentId, link: &[u8]) -> Vec<u8> {
    [&segment.bytes(), link].concat()
}

impl StoredBatch {
    pub(crate) fn unencrypted(batch: &EncodedBatch) -> StoredBatch {
        StoredBatch {
            relocated_from: None,
            link: None,
            body: batch.bytes().clone(),
        }
    }

    /// Encrypts the batch with a new salt, if its volume is encrypted.
    pub(crate) fn new(segment: SegmentId, batch: &EncodedBatch, cipher: &Cipher) -> StoredBatch {
        let mut link = Writer::default();
        let context = || {
            RecoveredBatch::of(batch.batch()).write(&mut link);
            context(segment, link.written())
        };
        match cipher.encrypt(Purpose::Batch, context, batch.bytes()) {
            Some(body) => StoredBatch {
                relocated_from: None,
                link: Some(link.finish()),
                body: body.into(),
            },
            None => StoredBatch::unencrypted(batch),
        }
    }

    pub(crate) fn parse(kind: u8, payload: Bytes) -> Result<StoredBatch, CodecError> {
        let mut input = Reader::new(payload);
        let is_relocated = matches!(kind, KIND_RELOCATED | KIND_RELOCATED_ENCRYPTED);
        Ok(StoredBatch {
            relocated_from: is_relocated.then(|| input.varint("original offset")).transpose()?,
            link: is_encrypted(kind).then(|| input.bytes("link")).transpose()?,
            body: input.take(input.remaining(), "batch")?,
        })
    }

    /// The entry's kind and payload.
    pub(crate) fn encode(self) -> (u8, Bytes) {
        let kind = match (self.relocated_from, &self.link) {
            (None, None) => return (KIND_BATCH, self.body),
            (None, Some(_)) => KIND_ENCRYPTED,
            (Some(_), None) => KIND_RELOCATED,
            (Some(_), Some(_)) => KIND_RELOCATED_ENCRYPTED,
        };
        let mut out = Writer::with_capacity(self.body.len() + 64);
        self.relocated_from.iter().for_each(|offset| out.varint(*offset));
        self.link.iter().for_each(|link| out.bytes(link));
        out.raw(&self.body);
        (kind, out.finish())
    }

    pub(crate) fn key(&self) -> Option<KeyId> {
        key_of(&self.body)
    }

    /// The batch's place in the log. It is authenticated only when the batch is decrypted.
    pub(crate) fn recovered(&self) -> Result<RecoveredBatch, CodecError> {
        match &self.link {
            Some(link) => RecoveredBatch::read(&mut Reader::new(link.clone()), "link"),
            None => Ok(RecoveredBatch::of(&Batch::decode(self.body.clone())?)),
        }
    }

    /// The batch in an entry that should hold this position of this segment. The error describes the corruption.
    pub(crate) fn open(
        kind: u8,
        payload: Bytes,
        (segment, position): (SegmentId, Position),
        cipher: &Cipher,
    ) -> Result<EncodedBatch, String> {
        let StoredBatch { link, mut body, .. } =
            StoredBatch::parse(kind, payload).map_err(|error| error.to_string())?;
        if let Some(link) = link {
            let decrypted = cipher.decrypt(Purpose::Batch, &context(segment, &link), &body);
            body = decrypted
                .map_err(|_| format!("the batch at {position} failed authentication"))?
                .into();
        }
        let batch = EncodedBatch::decode(body).map_err(|error| error.to_string())?;
        match batch.position() == position {
            true => Ok(batch),
            false => Err(format!("another batch is in the place of that at {position}")),
        }
    }
}
