//! The log as a segment gives it again: records and flush headers between two positions.

use timeline::Path;
use units::{GroupId, Lsn};

use crate::batch_codec::{decode_items, decode_page_flags, encode_items, encode_page_flags};
use crate::codec::{CodecError, Reader, Writer};
use crate::{Element, FlushHeader, Item, layout};

/// What of a group's log is asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogAsked {
    /// The history that is read along.
    pub path: Path,
    /// Only what ends above this.
    pub after: Lsn,
    /// So many bytes of the first record above `after` are known already.
    pub offset: u32,
    /// Only what ends at or below this, the end of a flush.
    pub through: Lsn,
    /// About so many bytes in one answer.
    pub bytes_max: u32,
}

/// A part of a group's log.
#[derive(Clone, PartialEq, Debug)]
pub struct LogPart {
    /// Everything that was asked for is in here up to this position. Lower than what was asked for: ask again from here on.
    pub through: Lsn,
    /// Records, in LSN order; a piece at the beginning if a part of the record was known already, and one at the end if the
    /// record is longer than the answer may be.
    pub items: Vec<Item>,
    /// Flushes that end up to `through`, in order; none where the group is not group 0.
    pub flushes: Vec<LoggedFlush>,
}

/// Flush headers without their records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Flushes {
    /// The answer goes up to here. Lower than what was asked for: ask again from here on.
    pub through: Lsn,
    /// Of those that end at or below this, some may be missing.
    pub floor: Lsn,
    /// In order.
    pub flushes: Vec<LoggedFlush>,
}

/// What is known of a flush, but for its catalog entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedFlush {
    /// Its end.
    pub end: Lsn,
    /// The last record end at or below it.
    pub boundary: Lsn,
    /// Wall clock of the writer, in microseconds since 1970.
    pub written_at_us: u64,
    /// Every group that has a part in it.
    pub groups: Vec<GroupId>,
    /// Flags of WAL page headers that are unusual.
    pub page_flags: Vec<(Lsn, u16)>,
}

impl LoggedFlush {
    /// Of the flush that ends at `end`.
    pub fn of(end: Lsn, header: &FlushHeader) -> LoggedFlush {
        LoggedFlush {
            end,
            boundary: header.boundary,
            written_at_us: header.written_at_us,
            groups: header.groups.clone(),
            page_flags: header.page_flags.clone(),
        }
    }

    /// Appends all but its end.
    pub fn write(&self, out: &mut Writer) {
        out.lsn_near(self.boundary, self.end);
        out.varint(self.written_at_us);
        self.groups.write(out);
        encode_page_flags(out, &self.page_flags, self.end);
    }

    /// The inverse.
    pub fn read(input: &mut Reader, end: Lsn) -> Result<LoggedFlush, CodecError> {
        Ok(LoggedFlush {
            end,
            boundary: input.lsn_near(end, "boundary")?,
            written_at_us: input.varint("time")?,
            groups: Vec::read(input, "groups")?,
            page_flags: decode_page_flags(input, end)?,
        })
    }
}

layout! { struct LogAsked { path, after, offset, through, bytes_max } }

layout! { struct Flushes { through, floor, flushes } }

impl Element for LoggedFlush {
    fn write(&self, out: &mut Writer) {
        out.lsn(self.end);
        LoggedFlush::write(self, out);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<LoggedFlush, CodecError> {
        let end = input.lsn(of)?;
        LoggedFlush::read(input, end)
    }
}

impl Element for LogPart {
    fn write(&self, out: &mut Writer) {
        out.lsn(self.through);
        encode_items(out, &self.items, self.through);
        out.list(&self.flushes, |flush, out| {
            out.lsn_near(flush.end, self.through);
            flush.write(out);
        });
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<LogPart, CodecError> {
        let through = input.lsn(of)?;
        Ok(LogPart {
            through,
            items: decode_items(input, through)?,
            flushes: input.list("flushes", |input| {
                let end = input.lsn_near(through, "flush")?;
                LoggedFlush::read(input, end)
            })?,
        })
    }
}
