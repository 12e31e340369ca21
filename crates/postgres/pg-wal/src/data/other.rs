//! The records that are one of a kind: those of sequences, and generic page changes.

use super::{Data, TooShort, take, take_u16};
use crate::record::DecodedRecord;

/// `xl_seq_rec`: the sequence's one row.
pub fn sequence_row<'a>(record: &DecodedRecord<'a>) -> Result<&'a [u8], TooShort> {
    Data(record.data).rest(12)
}

/// Bytes that a generic record overwrites. A block's data is a list of these.
#[derive(Clone, Copy, Debug)]
pub struct Overwrite<'a> {
    pub offset: usize,
    pub bytes: &'a [u8],
}

impl<'a> Overwrite<'a> {
    pub fn take(rest: &mut &'a [u8]) -> Result<Self, TooShort> {
        let (offset, count) = (take_u16(rest)?.into(), take_u16(rest)?.into());
        take(rest, count).map(|bytes| Self { offset, bytes })
    }
}
