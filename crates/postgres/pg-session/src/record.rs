//! The records of TLS 1.3, for a connection whose handshake PostgreSQL has made.
//!
//! Invariant: a record follows from the secret, its [`Number`] and its content alone. So the next backend makes the same bytes again of
//! a record that the last one has sent in part.
//!
//! Source: RFC 8446, sections 4.6.3 (`KeyUpdate`), 5.1 to 5.5 (records, nonces, padding, key limits), 6 (alerts), 7.1 to 7.3 (keys).

use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{self, KeyType, Prk};

use crate::fixed::fixed_fields;

/// A record's kind, version and length.
const HEAD_BYTES: usize = 5;
/// What one record carries.
pub(crate) const CONTENT_BYTES_MAX: usize = 1 << 14;
/// The same with all that encryption may add.
pub(crate) const RECORD_BYTES_MAX: usize = HEAD_BYTES + CONTENT_BYTES_MAX + 256;
/// That of SHA-384.
const SECRET_BYTES_MAX: usize = 48;
/// Of [`Secrets`] in the shared state.
pub const SECRETS_BYTES: usize = 2 + 2 * SECRET_BYTES_MAX;

/// The content type of an alert.
pub const ALERT: u8 = 21;
/// The content type of a handshake message, or of a fragment of one.
pub const HANDSHAKE: u8 = 22;
/// The content type of data. Every encrypted record begins with this, whatever it carries.
pub const APPLICATION_DATA: u8 = 23;
/// A `KeyUpdate` that requests no answer: type, length, and `request_update`.
pub(crate) const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
/// A sending key is replaced after this many records. AES-GCM is safe up to 2^24.5 (section 5.5).
pub(crate) const KEY_RECORDS_MAX: u64 = 1 << 24;

/// The description of an alert (section 6).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Alert(pub u8);

impl Alert {
    pub(crate) const CLOSE_NOTIFY: Alert = Alert(0);
    pub(crate) const UNEXPECTED_MESSAGE: Alert = Alert(10);
    pub(crate) const BAD_RECORD_MAC: Alert = Alert(20);
    pub(crate) const RECORD_OVERFLOW: Alert = Alert(22);
    pub(crate) const ILLEGAL_PARAMETER: Alert = Alert(47);
    pub(crate) const DECODE_ERROR: Alert = Alert(50);
    pub(crate) const INTERNAL_ERROR: Alert = Alert(80);
    pub(crate) const USER_CANCELED: Alert = Alert(90);

    /// Closure alerts are warnings (1), and all others are fatal (2).
    fn level(self) -> u8 {
        match self {
            Alert::CLOSE_NOTIFY | Alert::USER_CANCELED => 1,
            _ => 2,
        }
    }
}

/// Reassembles a `KeyUpdate`, the only handshake message that a client may still send. It may span several records (section 5.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyUpdateReader {
    received_bytes: u8,
}

fixed_fields! { KeyUpdateReader { received_bytes: u8 } }
fixed_fields! { Alert { 0: u8 } }
fixed_fields! { Number { 0: u64 } }

impl KeyUpdateReader {
    /// Whether a message is incomplete. No other content may come before its end.
    pub(crate) fn is_partial(self) -> bool {
        self.received_bytes != 0
    }

    /// Takes the content of a handshake record. Once the message is complete, returns whether it requests an update in return.
    pub(crate) fn push(&mut self, mut fragment: &[u8]) -> Result<Option<bool>, Alert> {
        while let Some(&byte) = fragment.split_off_first() {
            match (usize::from(self.received_bytes), byte) {
                (at @ 0..4, _) if byte == KEY_UPDATE[at] => self.received_bytes += 1,
                (1..4, _) => return Err(Alert::DECODE_ERROR),
                (4, 2..) => return Err(Alert::ILLEGAL_PARAMETER),
                // A key change must fall on a record boundary.
                (4, _) if fragment.is_empty() => {
                    self.received_bytes = 0;
                    return Ok(Some(byte == 1));
                }
                _ => return Err(Alert::UNEXPECTED_MESSAGE),
            }
        }
        Ok(None)
    }
}

/// Which record of one direction: the count of key updates in the upper 16 bits, and that of the records since.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Number(pub u64);

const SEQUENCE_BITS: u32 = 48;

impl Number {
    /// The following record of the same key.
    pub fn next(self) -> Number {
        Number(self.0 + 1)
    }

    /// The first of the next key; `None` after 65,535 keys, each of which every further backend has to derive.
    pub fn updated(self) -> Option<Number> {
        Some(Number(u64::from(self.updates().checked_add(1)?) << SEQUENCE_BITS))
    }

    /// Whether the key has protected as many records as it should.
    pub(crate) fn is_key_exhausted(self) -> bool {
        KEY_RECORDS_MAX <= self.sequence()
    }

    fn updates(self) -> u16 {
        (self.0 >> SEQUENCE_BITS) as u16
    }

    fn sequence(self) -> u64 {
        self.0 & ((1 << SEQUENCE_BITS) - 1)
    }
}

/// What a record carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content<'a> {
    /// Application data, which may be empty.
    Data(&'a [u8]),
    /// A handshake message or a fragment of one.
    Handshake(&'a [u8]),
    /// One whole alert. TLS 1.3 ignores its level.
    Alert(Alert),
}

/// The first traffic secrets of a connection, as they are in the shared state: the cipher suite, the client's secret, the server's.
pub struct Secrets(pub(crate) [u8; SECRETS_BYTES]);

impl Secrets {
    /// `None` for a cipher suite that is not known here, or secrets that are not as long as its hash.
    pub fn new(suite: u16, client: &[u8], server: &[u8]) -> Option<Secrets> {
        let (_, hash) = algorithms(suite)?;
        if [client.len(), server.len()] != [hash.len(); 2] {
            return None;
        }
        let mut bytes = [0; SECRETS_BYTES];
        bytes[..2].copy_from_slice(&suite.to_le_bytes());
        bytes[2..][..client.len()].copy_from_slice(client);
        bytes[2 + SECRET_BYTES_MAX..][..server.len()].copy_from_slice(server);
        Some(Secrets(bytes))
    }

    /// `None` where the shared state has none: its client is plain.
    pub(crate) fn read(bytes: &[u8]) -> Option<Secrets> {
        Some(Secrets(*bytes.first_chunk()?)).filter(|secrets| algorithms(secrets.suite()).is_some())
    }

    pub(crate) fn suite(&self) -> u16 {
        u16::from_le_bytes([self.0[0], self.0[1]])
    }

    /// Protects the records that the client sends.
    pub fn client_key(&self) -> Key {
        self.key(2)
    }

    /// Protects the records that the server sends.
    pub fn server_key(&self) -> Key {
        self.key(2 + SECRET_BYTES_MAX)
    }

    fn key(&self, at: usize) -> Key {
        let (cipher, hash) = algorithms(self.suite()).expect("no other secrets are made");
        Key::derive(cipher, hash, Prk::new_less_safe(hash, &self.0[at..][..hash.len()]), 0)
    }
}

fn algorithms(suite: u16) -> Option<(&'static aead::Algorithm, hkdf::Algorithm)> {
    match suite {
        0x1301 => Some((&aead::AES_128_GCM, hkdf::HKDF_SHA256)),
        0x1302 => Some((&aead::AES_256_GCM, hkdf::HKDF_SHA384)),
        0x1303 => Some((&aead::CHACHA20_POLY1305, hkdf::HKDF_SHA256)),
        _ => None,
    }
}

/// That of one direction. It follows the numbers that it is given through their key updates.
pub struct Key {
    hash: hkdf::Algorithm,
    secret: Prk,
    updates: u16,
    cipher: LessSafeKey,
    first_nonce: [u8; NONCE_LEN],
}

struct NonceBytes;

impl KeyType for NonceBytes {
    fn len(&self) -> usize {
        NONCE_LEN
    }
}

/// `HKDF-Expand-Label` without a context.
fn expand<K: KeyType, R>(secret: &Prk, label: &[u8], kind: K, take: impl FnOnce(hkdf::Okm<'_, K>) -> R) -> R {
    const PREFIX: &[u8] = b"tls13 ";
    let lengths = [0, kind.len() as u8, (PREFIX.len() + label.len()) as u8];
    let parts = [&lengths, PREFIX, label, &[0]];
    take(secret.expand(&parts, kind).expect("no key is longer than a hash"))
}

impl Key {
    fn derive(cipher: &'static aead::Algorithm, hash: hkdf::Algorithm, secret: Prk, updates: u16) -> Key {
        let mut first_nonce = [0; NONCE_LEN];
        expand(&secret, b"iv", NonceBytes, |bytes| bytes.fill(&mut first_nonce)).expect("it has that length");
        Key {
            cipher: LessSafeKey::new(expand(&secret, b"key", cipher, |bytes| UnboundKey::from(bytes))),
            hash,
            secret,
            updates,
            first_nonce,
        }
    }

    /// Moves on to the key of this record, and gives its nonce.
    fn reach(&mut self, number: Number) -> Nonce {
        assert!(self.updates <= number.updates());
        if self.updates < number.updates() {
            let next = |secret, _| expand(&secret, b"traffic upd", self.hash, |bytes| Prk::from(bytes));
            let secret = (self.updates..number.updates()).fold(self.secret.clone(), next);
            *self = Key::derive(self.cipher.algorithm(), self.hash, secret, number.updates());
        }
        let mut nonce = self.first_nonce;
        let pairs = nonce[NONCE_LEN - 8..].iter_mut().zip(number.sequence().to_be_bytes());
        pairs.for_each(|(byte, of_sequence)| *byte ^= of_sequence);
        Nonce::assume_unique_for_key(nonce)
    }

    /// Appends a whole record. The caller never gives one number two contents.
    pub(crate) fn seal(&mut self, number: Number, content: Content<'_>, records: &mut Vec<u8>) {
        let (kind, bytes) = match content {
            Content::Data(bytes) => (APPLICATION_DATA, bytes),
            Content::Handshake(bytes) => (HANDSHAKE, bytes),
            Content::Alert(alert) => (ALERT, &[alert.level(), alert.0][..]),
        };
        assert!(bytes.len() <= CONTENT_BYTES_MAX);
        self.encrypt(number, kind, bytes, records);
    }

    /// Appends a record with this content type, whether or not the protocol permits its content.
    pub fn encrypt(&mut self, number: Number, kind: u8, bytes: &[u8], records: &mut Vec<u8>) {
        let [high, low] = ((bytes.len() + 1 + self.cipher.algorithm().tag_len()) as u16).to_be_bytes();
        let (head, nonce) = ([APPLICATION_DATA, 3, 3, high, low], self.reach(number));
        records.extend_from_slice(&head);
        let from = records.len();
        records.extend_from_slice(bytes);
        records.push(kind);
        let tag = self
            .cipher
            .seal_in_place_separate_tag(nonce, Aad::from(head), &mut records[from..]);
        records.extend_from_slice(tag.expect("a record is short").as_ref());
    }

    /// Decrypts a whole record in place. The error is the alert that the sender is to get.
    pub fn open<'a>(&mut self, number: Number, record: &'a mut [u8]) -> Result<Content<'a>, Alert> {
        let nonce = self.reach(number);
        let (head, body) = record
            .split_first_chunk_mut::<HEAD_BYTES>()
            .ok_or(Alert::DECODE_ERROR)?;
        let padded = self.cipher.open_in_place(nonce, Aad::from(*head), body);
        let padded = padded.map_err(|_| Alert::BAD_RECORD_MAC)?;
        // Padding counts towards the limit (section 5.4).
        if CONTENT_BYTES_MAX + 1 < padded.len() {
            return Err(Alert::RECORD_OVERFLOW);
        }
        let end = padded
            .iter()
            .rposition(|byte| *byte != 0)
            .ok_or(Alert::UNEXPECTED_MESSAGE)?;
        match (padded[end], &padded[..end]) {
            (APPLICATION_DATA, bytes) => Ok(Content::Data(bytes)),
            (HANDSHAKE, bytes @ [_, ..]) => Ok(Content::Handshake(bytes)),
            (ALERT, &[_, description]) => Ok(Content::Alert(Alert(description))),
            (ALERT, [_, ..]) => Err(Alert::DECODE_ERROR),
            _ => Err(Alert::UNEXPECTED_MESSAGE),
        }
    }
}

/// How many bytes it takes to go on with the record that `bytes` begin with: its head, then all of it.
pub fn wanted_bytes(bytes: &[u8]) -> Result<usize, Alert> {
    match *bytes {
        [APPLICATION_DATA, _, _, high, low, ..] => match HEAD_BYTES + usize::from(u16::from_be_bytes([high, low])) {
            all @ ..=RECORD_BYTES_MAX => Ok(all),
            _ => Err(Alert::RECORD_OVERFLOW),
        },
        [] | [APPLICATION_DATA, ..] => Ok(HEAD_BYTES),
        _ => Err(Alert::UNEXPECTED_MESSAGE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        text.split_whitespace()
            .map(|digits| u8::from_str_radix(digits, 16).unwrap())
            .collect()
    }

    /// Section 3, "Simple 1-RTT Handshake". The server's record 0 is a session ticket.
    #[test]
    fn records_match_the_traces_of_rfc_8448() {
        let client = "9e 40 64 6c e7 9a 7f 9d c0 5a f8 88 9b ce 65 52 87 5a fa 0b 06 df 00 87 f7 92 eb b7 c1 75 04 a5";
        let server = "a1 1a f9 f0 55 31 f8 56 ad 47 11 6b 45 a9 50 32 82 04 b4 f4 4b fb 6b 3a 4b 4f 1f 3f cb 63 16 43";
        let secrets = Secrets::new(0x1301, &hex(client), &hex(server)).unwrap();
        let payload: Vec<u8> = (0..50).collect();
        let (data, close) = (Content::Data(&payload), Content::Alert(Alert::CLOSE_NOTIFY));
        for (mut key, number, content, expected) in [
            (
                secrets.client_key(),
                0,
                data,
                "17 03 03 00 43 a2 3f 70 54 b6 2c 94 d0 af fa fe 82 28 ba 55 cb ef ac ea
                 42 f9 14 aa 66 bc ab 3f 2b 98 19 a8 a5 b4 6b 39 5b d5 4a 9a 20 44 1e 2b
                 62 97 4e 1f 5a 62 92 a2 97 70 14 bd 1e 3d ea e6 3a ee bb 21 69 49 15 e4",
            ),
            (
                secrets.server_key(),
                1,
                data,
                "17 03 03 00 43 2e 93 7e 11 ef 4a c7 40 e5 38 ad 36 00 5f c4 a4 69 32 fc
                 32 25 d0 5f 82 aa 1b 36 e3 0e fa f9 7d 90 e6 df fc 60 2d cb 50 1a 59 a8
                 fc c4 9c 4b f2 e5 f0 a2 1c 00 47 c2 ab f3 32 54 0d d0 32 e1 67 c2 95 5d",
            ),
            (
                secrets.client_key(),
                1,
                close,
                "17 03 03 00 13 c9 87 27 60 65 56 66 b7 4d 7f f1 15 3e fd 6d b6 d0 b0 e3",
            ),
            (
                secrets.server_key(),
                2,
                close,
                "17 03 03 00 13 b5 8f d6 71 66 eb f5 99 d2 47 20 cf be 7e fa 7a 88 64 a9",
            ),
        ] {
            let mut record = Vec::new();
            key.seal(Number(number), content, &mut record);
            assert_eq!(record, hex(expected));
            assert_eq!(wanted_bytes(&record), Ok(record.len()));
            assert_eq!(key.open(Number(number), &mut record), Ok(content));
        }
    }
}
