//! The way between the boxes and the socket of a client with TLS.
//!
//! What the client sends is received as it is, and decrypted into the inbox one whole record at a time. What it is to get is encrypted
//! in the backend's own memory.
//!
//! Invariant: before a byte of a record leaves, the shared state says what the record of that number carries.

use std::io;

use super::{Channel, Keys, SharedState};
use crate::conversation::{Phase, Records, Sending};
use crate::layout::{Area, BOX_BYTES};
use crate::record::{self, Alert, CONTENT_BYTES_MAX, Content, KEY_UPDATE, Number, RECORD_BYTES_MAX, Secrets};

impl Keys {
    pub(super) fn new(secrets: &Secrets) -> Box<Keys> {
        Box::new(Keys {
            suite: secrets.suite(),
            client: secrets.client_key(),
            server: secrets.server_key(),
            record: Vec::new(),
        })
    }
}

impl Records {
    /// Applies the client's next record, and returns its data. `None`: the client sends nothing more.
    fn accept<'a>(&mut self, content: Content<'a>) -> Result<Option<&'a [u8]>, Alert> {
        self.receiving = self.receiving.next();
        match content {
            Content::Handshake(fragment) => {
                if let Some(wants_answer) = self.key_update.push(fragment)? {
                    self.receiving = self.receiving.updated().ok_or(Alert::INTERNAL_ERROR)?;
                    self.owes_update |= wants_answer;
                }
                Ok(Some(&[]))
            }
            _ if self.key_update.is_partial() => Err(Alert::UNEXPECTED_MESSAGE),
            Content::Data(bytes) => Ok(Some(bytes)),
            // A `close_notify` follows it (RFC 8446, section 6.1).
            Content::Alert(Alert::USER_CANCELED) => Ok(Some(&[])),
            Content::Alert(alert) => {
                // An error alert gets no answer (section 6.2).
                self.is_closed = alert != Alert::CLOSE_NOTIFY;
                Ok(None)
            }
        }
    }
}

impl<B: Channel> SharedState<B> {
    /// Before the greeting: the client has TLS, and these are the numbers of the next record from it and of the next one to it.
    pub fn encrypt(&mut self, secrets: &Secrets, receiving: Number, sending: Number) {
        assert!(!self.conversation.has_begun());
        self.channel.area(Area::Secrets).copy_from_slice(&secrets.0);
        self.keys = Some(Keys::new(secrets));
        self.conversation.records = Records {
            is_used: true,
            receiving,
            sending,
            ..Records::default()
        };
        self.publish();
    }

    /// The cipher suite of a client with TLS.
    pub fn suite(&self) -> Option<u16> {
        Some(self.keys.as_ref()?.suite)
    }

    /// Once the session is over, tells a client with TLS that nothing was cut off. One that is amid a record, or does not read, is not told.
    pub fn say_goodbye(&mut self) -> io::Result<()> {
        self.close(Alert::CLOSE_NOTIFY)
    }

    /// Sends the last record of the connection.
    fn close(&mut self, alert: Alert) -> io::Result<()> {
        assert!(self.conversation.phase == Phase::Over);
        let records = &self.conversation.records;
        let can_send = records.is_used && !records.is_closed && records.at_hand.is_none();
        let sent = can_send.then(|| self.send_record(Sending::Alert(alert)));
        self.conversation.records.is_closed = true;
        sent.transpose().map(drop)
    }

    /// Adds the data of the client's next record to the inbox, which has room for that. 0: the client has closed the connection.
    pub(super) fn receive_data(&mut self) -> io::Result<usize> {
        while !self.conversation.records.is_closed {
            let records = &mut self.conversation.records;
            let unopened = &self.channel.area(Area::Records)[records.opened as usize..records.received as usize];
            let wanted = match record::wanted_bytes(unopened) {
                Ok(wanted) => wanted,
                Err(alert) => return self.abort(alert),
            };
            let Some(whole) = unopened.get(..wanted) else {
                match self.receive_records()? {
                    0 => return Ok(0),
                    _ => continue,
                }
            };
            let keys = self.keys.as_mut().expect("the client has TLS");
            whole.clone_into(&mut keys.record);
            records.opened += wanted as u32;
            let content = keys.client.open(records.receiving, &mut keys.record);
            match content.and_then(|content| records.accept(content)) {
                Ok(Some([])) => {}
                Ok(Some(bytes)) => {
                    self.channel.area(Area::Inbox)[self.conversation.received..][..bytes.len()].copy_from_slice(bytes);
                    self.conversation.received += bytes.len();
                    return Ok(bytes.len());
                }
                Ok(None) => break,
                Err(alert) => return self.abort(alert),
            }
        }
        Ok(0)
    }

    /// Ends the session with a fatal alert. The error never asks the caller to wait, even if the socket has no room for the alert.
    fn abort(&mut self, alert: Alert) -> io::Result<usize> {
        self.end();
        let text = match self.close(alert) {
            Ok(()) => format!("TLS alert {}", alert.0),
            Err(error) => format!("TLS alert {} was not sent: {error}", alert.0),
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }

    /// Less than one record is there.
    fn receive_records(&mut self) -> io::Result<usize> {
        // The shared state may still need the records that were opened since it was last published.
        self.publish();
        let records = &mut self.conversation.records;
        let (opened, received) = (records.opened as usize, records.received as usize);
        if opened != 0 && (opened == received || BOX_BYTES < opened + RECORD_BYTES_MAX) {
            const {
                assert!(
                    2 * RECORD_BYTES_MAX <= BOX_BYTES,
                    "the copy would lie over its original"
                )
            };
            self.channel.area(Area::Records).copy_within(opened..received, 0);
            (records.opened, records.received) = (0, records.received - records.opened);
            self.publish();
        }
        let at = self.conversation.records.received as usize;
        let count = self
            .channel
            .receive(Area::Records, at..BOX_BYTES.min(at + RECORD_BYTES_MAX))?;
        self.conversation.records.received += count as u32;
        self.conversation.received_total += count as u64;
        Ok(count)
    }

    /// Sends the next record, or the rest of the one at hand. Gives how many bytes of the outbox that has carried; the caller publishes.
    pub(super) fn send_data(&mut self) -> io::Result<usize> {
        let unsent = self.conversation.outbox.released - self.conversation.sent;
        let records = &self.conversation.records;
        if records.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        match records.owes_update || records.sending.is_key_exhausted() {
            true if records.sending.updated().is_none() => self.abort(Alert::INTERNAL_ERROR),
            true => self.send_record(Sending::KeyUpdate),
            false => self.send_record(Sending::Data(unsent.min(CONTENT_BYTES_MAX) as u16)),
        }
    }

    fn send_record(&mut self, next: Sending) -> io::Result<usize> {
        let records = &mut self.conversation.records;
        let at_hand = *records.at_hand.get_or_insert(next);
        let (content, carried) = match at_hand {
            Sending::Data(count) => {
                let bytes = &self.channel.area(Area::Outbox)[self.conversation.sent..][..count.into()];
                (Content::Data(bytes), bytes.len())
            }
            Sending::KeyUpdate => (Content::Handshake(&KEY_UPDATE), 0),
            Sending::Alert(alert) => (Content::Alert(alert), 0),
        };
        let keys = self.keys.as_mut().expect("the client has TLS");
        keys.record.clear();
        keys.server.seal(records.sending, content, &mut keys.record);
        while (self.conversation.records.sent as usize) < keys.record.len() {
            self.conversation.check();
            self.channel.publish(&self.conversation);
            let records = &mut self.conversation.records;
            let count = self.channel.send_record(&keys.record[records.sent as usize..])?;
            records.sent += count as u32;
            self.conversation.sent_total += count as u64;
        }
        let records = &mut self.conversation.records;
        (records.at_hand, records.sent) = (None, 0);
        records.sending = match at_hand {
            Sending::KeyUpdate => {
                records.owes_update = false;
                records
                    .sending
                    .updated()
                    .expect("no update is begun without a next key")
            }
            Sending::Data(_) | Sending::Alert(_) => records.sending.next(),
        };
        Ok(carried)
    }
}
