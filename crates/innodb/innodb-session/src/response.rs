//! Follows the server's answer to one request, to know where it ends and where an error can take the place of the rest.
//!
//! Source: protocol.cc and sql_prepare.cc (`send_prep_stmt`) of MariaDB 10.11.

use session_codec::fixed::Fixed;

use crate::config::RETAINED_PACKET_BYTES_MAX;
use crate::packet::{self, EOF, ERROR, HEADER_BYTES, LOCAL_FILE, OK, PAYLOAD_BYTES_MAX, command, take_number};

/// Flags in the first byte of the server's status.
pub(crate) const IN_TRANSACTION: u8 = 1;
const MORE_RESULTS: u8 = 1 << 3;
pub(crate) const CURSOR_EXISTS: u8 = 1 << 6;
pub(crate) const LAST_ROW_SENT: u8 = 1 << 7;

/// What the next packet is.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    #[default]
    Result,
    Columns(usize),
    ColumnsEnd,
    Rows,
    Prepared,
    /// So many packets end the answer.
    Trailer(usize),
    /// The client sends a file or a password.
    Exchange,
    Done,
}

/// How an answer is read, and how it is changed for a client that has had another server.
#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    pub(crate) omits_eof: bool,
    pub(crate) wants_cursor: bool,
    pub(crate) adds_metadata_flag: bool,
    /// A driver that sees no transaction would skip its `COMMIT`, and never learn of the loss.
    pub(crate) shows_transaction: bool,
    pub(crate) statement_id: Option<u32>,
}

#[derive(Default)]
pub(crate) struct Response {
    pub(crate) options: Options,
    stage: Stage,
    /// The part of a long packet that has not come yet.
    missing_bytes: usize,
    is_continued: bool,
    pub(crate) next_sequence: u8,
    pub(crate) status: u8,
    pub(crate) has_failed: bool,
    pub(crate) has_rows: bool,
    /// A result is complete, and another one follows.
    pub(crate) has_several_results: bool,
    /// The server's ID of a new statement, and the number of its parameters.
    pub(crate) prepared: Option<(u32, u16)>,
}

impl Response {
    pub(crate) fn to(request: u8, options: Options) -> Response {
        let stage = match request {
            command::QUIT | command::CLOSE | command::LONG_DATA => Stage::Done,
            command::FETCH | command::FIELD_LIST => Stage::Rows,
            command::STATISTICS => Stage::Trailer(1),
            command::CHANGE_USER => Stage::Exchange,
            command::PREPARE => Stage::Prepared,
            _ => Stage::Result,
        };
        Response {
            options,
            stage,
            next_sequence: 1,
            ..Response::default()
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.stage == Stage::Done && self.missing_bytes == 0
    }

    pub(crate) fn wants_input(&self) -> bool {
        self.stage == Stage::Exchange
    }

    pub(crate) fn error_sequence(&self) -> Option<u8> {
        let is_between_packets = self.missing_bytes == 0 && !self.is_continued;
        (is_between_packets && matches!(self.stage, Stage::Result | Stage::Rows | Stage::Prepared))
            .then_some(self.next_sequence)
    }

    /// Follows new output, and returns how much of it may leave. The caller passes the rest again.
    pub(crate) fn advance(&mut self, output: &mut Vec<u8>) -> usize {
        let mut at = 0;
        loop {
            let count = self.missing_bytes.min(output.len() - at);
            (at, self.missing_bytes) = (at + count, self.missing_bytes - count);
            let Some(mut length) = packet::payload_bytes(&output[at..]) else {
                return at;
            };
            let start = at + HEADER_BYTES;
            let Some(payload) = output.get_mut(start..start + length.min(RETAINED_PACKET_BYTES_MAX)) else {
                return at;
            };
            let was_first = self.stage == Stage::Result;
            if !std::mem::replace(&mut self.is_continued, length == PAYLOAD_BYTES_MAX) {
                self.stage = self.stage_after(payload).unwrap_or(Stage::Done);
            }
            if was_first
                && matches!(self.stage, Stage::Columns(_))
                && self.options.adds_metadata_flag
                && length == payload.len()
            {
                output.insert(start + length, 1);
                length += 1;
                packet::set_payload_bytes(&mut output[at..], length);
            }
            (self.next_sequence, self.missing_bytes) = (output[start - 1].wrapping_add(1), HEADER_BYTES + length);
        }
    }

    fn stage_after(&mut self, payload: &mut [u8]) -> Option<Stage> {
        let after_columns = if self.options.omits_eof {
            Stage::Rows
        } else {
            Stage::ColumnsEnd
        };
        Some(match (self.stage, &*payload) {
            // A progress report looks like an error.
            (_, [ERROR, 0xff, 0xff, ..]) => self.stage,
            (_, [ERROR, ..]) => {
                (self.has_failed, self.status) = (true, 0);
                Stage::Done
            }
            (Stage::Result | Stage::Exchange, [OK, ..]) | (Stage::Result | Stage::Rows, [EOF, ..])
                if !self.is_continued =>
            {
                let has_more = self.note_status(payload)? & MORE_RESULTS != 0;
                self.has_several_results |= has_more;
                if has_more { Stage::Result } else { Stage::Done }
            }
            (Stage::Result, [LOCAL_FILE, ..]) => Stage::Exchange,
            (Stage::Result, mut rest) => {
                self.has_rows = true;
                let count = take_number(&mut rest)?;
                if rest == [0] {
                    after_columns
                } else {
                    Stage::Columns(count)
                }
            }
            (Stage::Columns(..=1), _) => after_columns,
            (Stage::Columns(count), _) => Stage::Columns(count - 1),
            (Stage::ColumnsEnd, _) => {
                match self.note_status(payload)? & CURSOR_EXISTS != 0 && self.options.wants_cursor {
                    true => Stage::Done,
                    false => Stage::Rows,
                }
            }
            (Stage::Prepared, _) => self.note_prepared(payload)?,
            (Stage::Trailer(..=1), _) => Stage::Done,
            (Stage::Trailer(count), _) => Stage::Trailer(count - 1),
            (Stage::Rows | Stage::Exchange | Stage::Done, _) => self.stage,
        })
    }

    /// Takes an OK packet, or an EOF packet of either form.
    fn note_status(&mut self, payload: &mut [u8]) -> Option<u8> {
        let mut rest = payload.get(1..)?;
        match payload {
            [EOF, _, _, _, _] => rest = &rest[2..],
            _ => (0..2).try_for_each(|_| take_number(&mut rest).map(drop))?,
        }
        let status = payload.get_mut(payload.len() - rest.len())?;
        self.status = *status;
        if self.options.shows_transaction {
            *status |= IN_TRANSACTION;
        }
        Some(self.status)
    }

    fn note_prepared(&mut self, payload: &mut [u8]) -> Option<Stage> {
        let counts @ [_, parameters_count] = <[u16; 2]>::get(payload.get(5..)?)?;
        self.prepared = Some((u32::get(&payload[1..])?, parameters_count));
        if let Some(id) = self.options.statement_id {
            id.put(&mut payload[1..]);
        }
        let packets = counts.map(|count| usize::from(count) + usize::from(count != 0 && !self.options.omits_eof));
        Some(match packets.iter().sum() {
            0 => Stage::Done,
            count => Stage::Trailer(count),
        })
    }
}
