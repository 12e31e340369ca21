//! What OpenSSL's callbacks report of a TLS 1.3 connection, so that its records can continue without OpenSSL.

use crate::record::{Cipher, HANDSHAKE, Number, Secrets};

/// `SSL3_RT_HEADER`, which stands for the head of a record.
const RECORD_HEAD: i32 = 0x100;
/// Messages after which their sender has another key.
const FINISHED: u8 = 20;
const KEY_UPDATE: u8 = 24;

#[derive(Default)]
struct Direction {
    secret: Vec<u8>,
    /// Since its `Finished`.
    records_count: u64,
    has_updated_key: bool,
}

/// Follows the records from the client, and those to it.
#[derive(Default)]
pub struct Observer([Direction; 2]);

impl Observer {
    /// Takes a line of the key log: a label, the client's random bytes and a secret, both in hexadecimal digits.
    pub fn note_secret(&mut self, line: &str) {
        let (direction, digits) = match line.split(' ').collect::<Vec<_>>()[..] {
            ["CLIENT_TRAFFIC_SECRET_0", _, digits] => (0, digits),
            ["SERVER_TRAFFIC_SECRET_0", _, digits] => (1, digits),
            _ => return,
        };
        let bytes = (0..digits.len()).step_by(2);
        let secret: Option<_> = bytes
            .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
            .collect();
        self.0[direction].secret = secret.unwrap_or_default();
    }

    /// Takes the content type and the first byte of a message. OpenSSL reports it after the head of the record that ends it.
    pub fn note_message(&mut self, is_sent: bool, kind: i32, first: Option<u8>) {
        let direction = &mut self.0[usize::from(is_sent)];
        match first.filter(|_| kind == i32::from(HANDSHAKE)) {
            Some(FINISHED) => direction.records_count = 0,
            Some(KEY_UPDATE) => direction.has_updated_key = true,
            _ => direction.records_count += u64::from(kind == RECORD_HEAD),
        }
    }

    /// `None` unless the connection has TLS 1.3 with a supported cipher suite.
    pub fn secrets<C: Cipher>(&self, suite: u16) -> Option<Secrets<C>> {
        Secrets::new(suite, &self.0[0].secret, &self.0[1].secret)
    }

    /// Whether neither side has updated its key.
    pub fn has_first_keys(&self) -> bool {
        self.0.iter().all(|direction| !direction.has_updated_key)
    }

    /// The numbers of the next record from the client, and of the next one to it.
    pub fn numbers(&self) -> [Number; 2] {
        self.0.each_ref().map(|direction| Number(direction.records_count))
    }
}
