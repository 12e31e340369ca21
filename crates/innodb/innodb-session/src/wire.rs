//! Moves bytes between the socket and the shared file, and through TLS.
//!
//! Invariants:
//! - The kernel transfers bytes only under a published head, and writes their count beside it.
//! - Nothing that the published head refers to is overwritten.

use std::io::{self, ErrorKind};
use std::ops::Range;

use session_codec::record::{self, Alert, CONTENT_BYTES_MAX, Cipher, Content, KEY_UPDATE, Key, Number, Secrets};

use crate::config::{CHUNK_BYTES, RETAINED_INPUT_BYTES_MAX};
use crate::head::{Cursor, Head, Outcome, Phase, invalid};
use crate::layout::{INPUT, JOURNAL_BYTES, OUTPUT, SECRETS, SLOT_BYTES, TRANSFER_BYTES, journal_at, slot_at};

/// A journal is compacted when it has doubled and grown by this much.
const JOURNAL_SLACK_BYTES: usize = 8 << 10;

/// The client's socket and the shared file.
pub trait Channel {
    /// The cryptography for TLS.
    type Cipher: Cipher;

    /// A part of the file.
    fn area(&mut self, range: Range<usize>) -> &mut [u8];
    /// Stores the generation, after all earlier writes to the file and before all later ones.
    fn publish(&mut self, generation: u64);
    /// Receives into the file without waiting, with the `mmsghdr` at `transfer_at`.
    fn receive(&mut self, into: Range<usize>, transfer_at: usize) -> io::Result<usize>;
    /// Sends from the file in the same way, but waits until some bytes have left.
    fn send(&mut self, from: Range<usize>, transfer_at: usize) -> io::Result<usize>;
    /// Returns when the server may answer its clients.
    fn wait_for_lease(&mut self) -> io::Result<()>;
}

struct Tls<C> {
    client: Key<C>,
    server: Key<C>,
    buffer: Vec<u8>,
    /// The data of the record at the cursor, and that record's length, which is zero until it is decrypted.
    data: Vec<u8>,
    record_bytes: usize,
}

pub(crate) struct Wire<C: Channel> {
    channel: C,
    pub(crate) head: Head,
    published: Head,
    generation: u64,
    /// Whether the current slot already has a count for receiving, and one for sending.
    has_counted: [bool; 2],
    /// What has been read. It is ahead of the head while a request is incomplete.
    pub(crate) cursor: Cursor,
    tls: Option<Tls<C::Cipher>>,
    compacted_bytes: usize,
}

fn tls_error(alert: Alert) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("TLS alert {}", alert.0))
}

/// The first record of the next key. A valid head never has the last key.
fn next_key(number: Number) -> io::Result<Number> {
    number
        .updated()
        .filter(|next| next.updated().is_some())
        .ok_or_else(|| tls_error(Alert::INTERNAL_ERROR))
}

/// Appends the records that carry `data`.
pub(crate) fn seal<C: Cipher>(key: &mut Key<C>, head: &mut Head, data: &[u8], records: &mut Vec<u8>) -> io::Result<()> {
    for chunk in data.chunks(CONTENT_BYTES_MAX) {
        if std::mem::take(&mut head.owes_key_update) || head.next_record.is_key_exhausted() {
            key.seal(head.next_record, Content::Handshake(&KEY_UPDATE), records);
            head.next_record = next_key(head.next_record)?;
        }
        key.seal(head.next_record, Content::Data(chunk), records);
        head.next_record = head.next_record.next();
    }
    Ok(())
}

impl<C: Channel> Wire<C> {
    /// The file is at generation 0, and has the secrets.
    pub(crate) fn new(mut channel: C, head: Head) -> Wire<C> {
        let tls = Secrets::read(channel.area(SECRETS)).map(|secrets| Tls {
            client: secrets.client_key(),
            server: secrets.server_key(),
            buffer: Vec::new(),
            data: Vec::new(),
            record_bytes: 0,
        });
        Wire {
            channel,
            head,
            published: head,
            generation: 0,
            has_counted: [false; 2],
            cursor: head.consumed,
            tls,
            compacted_bytes: 0,
        }
    }

    pub(crate) fn suite(&mut self) -> Option<u16> {
        Some(Secrets::<C::Cipher>::read(self.channel.area(SECRETS))?.suite())
    }

    pub(crate) fn publish(&mut self) {
        assert!(self.head.is_valid());
        self.generation += 1;
        let at = slot_at(self.generation);
        self.head.write_slot(self.channel.area(at..at + SLOT_BYTES));
        self.channel.publish(self.generation);
        (self.published, self.has_counted) = (self.head, [false; 2]);
    }

    /// Returns the place of an unused `mmsghdr` beside the present head.
    fn prepare_transfer(&mut self, direction: usize) -> usize {
        if self.has_counted[direction] || self.head != self.published {
            self.publish();
        }
        slot_at(self.generation) + direction * TRANSFER_BYTES
    }

    /// Once this is published, the next server will not see what has been read.
    pub(crate) fn consume(&mut self) {
        self.head.consumed = self.cursor;
        if self.cursor.position == self.head.received {
            self.head.input_start = self.head.received;
        }
    }

    /// Appends between one and `wanted` bytes of the client. Unless it `reads_ahead`, later records stay in the socket.
    pub(crate) fn read(&mut self, into: &mut Vec<u8>, wanted: usize, reads_ahead: bool) -> io::Result<()> {
        loop {
            let unread = self
                .channel
                .area(self.input_at(self.cursor.position)..self.input_at(self.head.received));
            let missing = match &mut self.tls {
                None if unread.is_empty() => wanted,
                None => {
                    let count = wanted.min(unread.len());
                    into.extend_from_slice(&unread[..count]);
                    self.cursor.position += count as u64;
                    return Ok(());
                }
                Some(tls) if tls.record_bytes != 0 => match tls.take_data(&mut self.cursor, into, wanted)? {
                    0 => continue,
                    _ => return Ok(()),
                },
                Some(tls) => match record::wanted_bytes(unread).map_err(tls_error)? {
                    count if unread.len() < count => count - unread.len(),
                    count => {
                        self.head.owes_key_update |= tls.open(&mut self.cursor, &unread[..count])?;
                        continue;
                    }
                },
            };
            self.receive(if reads_ahead {
                CHUNK_BYTES
            } else {
                missing.min(CHUNK_BYTES)
            })?;
        }
    }

    fn input_at(&self, position: u64) -> usize {
        INPUT.start + (position - self.head.input_start) as usize
    }

    fn receive(&mut self, count: usize) -> io::Result<()> {
        if (RETAINED_INPUT_BYTES_MAX as u64) < self.cursor.position - self.head.consumed.position {
            self.consume();
            self.head.error_sequence = None;
            if self.head.phase == Phase::Idle {
                self.head.phase = Phase::Running(Outcome::RolledBack);
            }
        }
        let [start, end] = [self.head.consumed.position, self.head.received].map(|at| self.input_at(at) - INPUT.start);
        if start != 0 && end - start <= start {
            self.publish();
            self.channel.area(INPUT).copy_within(start..end, 0);
            self.head.input_start = self.head.consumed.position;
        }
        let (at, transfer_at) = (self.input_at(self.head.received), self.prepare_transfer(0));
        match self.channel.receive(at..at + count, transfer_at)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            count => self.head.received += count as u64,
        }
        (self.published.received, self.has_counted[0]) = (self.head.received, true);
        Ok(())
    }

    /// Publishes the head together with this output, and sends it.
    pub(crate) fn send(&mut self, data: &[u8]) -> io::Result<()> {
        assert_eq!(self.head.sent, self.head.output_end);
        if data.is_empty() {
            return Ok(());
        }
        // The next server would deliver what is published.
        self.channel.wait_for_lease()?;
        let bytes = match &mut self.tls {
            Some(tls) => {
                tls.buffer.clear();
                seal(&mut tls.server, &mut self.head, data, &mut tls.buffer)?;
                &tls.buffer
            }
            None => data,
        };
        self.channel.area(OUTPUT)[..bytes.len()].copy_from_slice(bytes);
        (self.head.output_start, self.head.output_end) = (self.head.sent, self.head.sent + bytes.len() as u64);
        self.flush()
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        while self.head.sent < self.head.output_end {
            let [start, end] =
                [self.head.sent, self.head.output_end].map(|at| OUTPUT.start + (at - self.head.output_start) as usize);
            let transfer_at = self.prepare_transfer(1);
            self.head.sent += self.channel.send(start..end, transfer_at)? as u64;
            (self.published.sent, self.has_counted[1]) = (self.head.sent, true);
        }
        Ok(())
    }

    pub(crate) fn journal(&mut self) -> &mut [u8] {
        let at = journal_at(self.head.journal_edition);
        self.channel.area(at..at + self.head.journal_bytes)
    }

    /// Returns `false` if the journal is to be replaced instead.
    pub(crate) fn append_to_journal(&mut self, entry: &[u8]) -> bool {
        let at = self.head.journal_bytes;
        let has_room = at + entry.len() <= JOURNAL_BYTES.min(2 * self.compacted_bytes + JOURNAL_SLACK_BYTES);
        if has_room {
            self.head.journal_bytes += entry.len();
            self.journal()[at..].copy_from_slice(entry);
        }
        has_room
    }

    pub(crate) fn replace_journal(&mut self, journal: &[u8]) {
        assert!(journal.len() <= JOURNAL_BYTES);
        self.head.journal_edition = self.published.journal_edition.wrapping_add(1);
        (self.head.journal_bytes, self.compacted_bytes) = (journal.len(), journal.len());
        self.journal().copy_from_slice(journal);
    }
}

impl<C: Cipher> Tls<C> {
    /// Decrypts the record at the cursor, and returns whether it requests a key update.
    fn open(&mut self, cursor: &mut Cursor, record: &[u8]) -> io::Result<bool> {
        record.clone_into(&mut self.buffer);
        match self.client.open(cursor.record, &mut self.buffer).map_err(tls_error)? {
            Content::Handshake(fragment) => {
                let update = cursor.key_update.push(fragment).map_err(tls_error)?;
                cursor.record = if update.is_some() {
                    next_key(cursor.record)?
                } else {
                    cursor.record.next()
                };
                cursor.position += record.len() as u64;
                Ok(update == Some(true))
            }
            _ if cursor.key_update.is_partial() => Err(tls_error(Alert::UNEXPECTED_MESSAGE)),
            Content::Alert(_) => Err(ErrorKind::UnexpectedEof.into()),
            Content::Data(data) => {
                data.clone_into(&mut self.data);
                self.record_bytes = record.len();
                Ok(false)
            }
        }
    }

    fn take_data(&mut self, cursor: &mut Cursor, into: &mut Vec<u8>, wanted: usize) -> io::Result<usize> {
        let unread = self.data.get(cursor.skipped_bytes.into()..).ok_or_else(invalid)?;
        let count = wanted.min(unread.len());
        into.extend_from_slice(&unread[..count]);
        cursor.skipped_bytes += count as u16;
        if count == unread.len() {
            cursor.position += std::mem::take(&mut self.record_bytes) as u64;
            (cursor.record, cursor.skipped_bytes) = (cursor.record.next(), 0);
        }
        Ok(count)
    }
}
