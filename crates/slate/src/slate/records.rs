//! The way between the boxes and the socket of a client with TLS.
//!
//! What the client sends is received as it is, and decrypted into the inbox one whole record at a time. What it is to get is encrypted
//! in the backend's own memory.
//!
//! Invariant: before a byte of a record leaves, the slate says what the record of that number carries.

use std::io;

use super::{Board, Keys, Slate};
use crate::conversation::{Phase, Records, Sending};
use crate::layout::{Area, BOX_BYTES};
use crate::record::{self, CONTENT_BYTES_MAX, Content, Number, RECORD_BYTES_MAX, Secrets};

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

impl<B: Board> Slate<B> {
    /// Before the greeting: the client has TLS, and these are the numbers of the next record from it and of the next one to it.
    pub fn encrypt(&mut self, secrets: &Secrets, receiving: Number, sending: Number) {
        assert!(!self.conversation.has_begun());
        self.board.area(Area::Secrets).copy_from_slice(&secrets.0);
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
        assert!(self.conversation.phase == Phase::Over);
        if self.keys.is_some() && self.conversation.records.at_hand.is_none() {
            self.send_record(Sending::End)?;
        }
        Ok(())
    }

    /// Adds the data of the client's next record to the inbox, which has room for that. 0: the client has closed the connection.
    pub(super) fn receive_data(&mut self) -> io::Result<usize> {
        loop {
            let records = &mut self.conversation.records;
            let unopened = &self.board.area(Area::Records)[records.opened as usize..records.received as usize];
            let Some(wanted) = record::wanted_bytes(unopened) else {
                return self.refuse_record();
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
            match (keys.client.open(records.receiving, &mut keys.record), records.receiving) {
                (Some(Content::Data(bytes)), number) => {
                    records.receiving = number.next();
                    self.board.area(Area::Inbox)[self.conversation.received..][..bytes.len()].copy_from_slice(bytes);
                    self.conversation.received += bytes.len();
                    if !bytes.is_empty() {
                        return Ok(bytes.len());
                    }
                }
                (Some(Content::KeyUpdate { wants_answer }), number) => match number.updated() {
                    Some(updated) => {
                        (records.receiving, records.owes_update) = (updated, records.owes_update || wants_answer)
                    }
                    None => return self.refuse_record(),
                },
                (Some(Content::End), _) => return Ok(0),
                (None, _) => return self.refuse_record(),
            }
        }
    }

    fn refuse_record(&mut self) -> io::Result<usize> {
        self.end();
        Err(io::ErrorKind::InvalidData.into())
    }

    /// Less than one record is there.
    fn receive_records(&mut self) -> io::Result<usize> {
        // The slate may still need the records that were opened since it was last published.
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
            self.board.area(Area::Records).copy_within(opened..received, 0);
            (records.opened, records.received) = (0, records.received - records.opened);
            self.publish();
        }
        let at = self.conversation.records.received as usize;
        let count = self
            .board
            .receive(Area::Records, at..BOX_BYTES.min(at + RECORD_BYTES_MAX))?;
        self.conversation.records.received += count as u32;
        Ok(count)
    }

    /// Sends the next record, or the rest of the one at hand. Gives how many bytes of the outbox that has carried; the caller publishes.
    pub(super) fn send_data(&mut self) -> io::Result<usize> {
        let unsent = self.conversation.outbox.released - self.conversation.sent;
        self.send_record(match self.conversation.records.owes_update {
            true => Sending::KeyUpdate,
            false => Sending::Data(unsent.min(CONTENT_BYTES_MAX) as u16),
        })
    }

    fn send_record(&mut self, next: Sending) -> io::Result<usize> {
        let records = &mut self.conversation.records;
        let at_hand = *records.at_hand.get_or_insert(next);
        let (content, carried) = match at_hand {
            Sending::Data(count) => {
                let bytes = &self.board.area(Area::Outbox)[self.conversation.sent..][..count.into()];
                (Content::Data(bytes), bytes.len())
            }
            Sending::KeyUpdate => (Content::KeyUpdate { wants_answer: false }, 0),
            Sending::End => (Content::End, 0),
        };
        let keys = self.keys.as_mut().expect("the client has TLS");
        keys.record.clear();
        keys.server.seal(records.sending, content, &mut keys.record);
        while (self.conversation.records.sent as usize) < keys.record.len() {
            self.conversation.check();
            self.board.publish(&self.conversation);
            let records = &mut self.conversation.records;
            records.sent += self.board.send_record(&keys.record[records.sent as usize..])? as u32;
        }
        let records = &mut self.conversation.records;
        (records.at_hand, records.sent) = (None, 0);
        records.sending = match at_hand {
            Sending::KeyUpdate => {
                records.owes_update = false;
                records
                    .sending
                    .updated()
                    .expect("the client has updated its key as often")
            }
            Sending::Data(_) | Sending::End => records.sending.next(),
        };
        Ok(carried)
    }
}
