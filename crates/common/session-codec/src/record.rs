//! The records of TLS 1.3, for a connection whose handshake the server has made.
//!
//! Invariant: a record follows from the secret, its [`Number`] and its content alone. So the next backend makes the same bytes again of
//! a record that the last one has sent in part.
//!
//! Source: RFC 8446, sections 4.6.3 (`KeyUpdate`), 5.1 to 5.5 (records, nonces, padding, key limits), 6 (alerts), 7.1 to 7.3 (keys).

use std::marker::PhantomData;

use crate::fixed::fixed_fields;

/// A record's kind, version and length.
const HEAD_BYTES: usize = 5;
/// What one record carries.
pub const CONTENT_BYTES_MAX: usize = 1 << 14;
/// The same with all that encryption may add.
pub const RECORD_BYTES_MAX: usize = HEAD_BYTES + CONTENT_BYTES_MAX + 256;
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
pub const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
/// A sending key is replaced after this many records. AES-GCM is safe up to 2^24.5 (section 5.5).
pub const KEY_RECORDS_MAX: u64 = 1 << 24;

/// The description of an alert (section 6).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Alert(pub u8);

#[allow(missing_docs, reason = "the names are those of the RFC")]
impl Alert {
    pub const CLOSE_NOTIFY: Alert = Alert(0);
    pub const UNEXPECTED_MESSAGE: Alert = Alert(10);
    pub const BAD_RECORD_MAC: Alert = Alert(20);
    pub const RECORD_OVERFLOW: Alert = Alert(22);
    pub const ILLEGAL_PARAMETER: Alert = Alert(47);
    pub const DECODE_ERROR: Alert = Alert(50);
    pub const INTERNAL_ERROR: Alert = Alert(80);
    pub const USER_CANCELED: Alert = Alert(90);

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
pub struct KeyUpdateReader {
    received_bytes: u8,
}

fixed_fields! { KeyUpdateReader { received_bytes: u8 } }
fixed_fields! { Alert { 0: u8 } }
fixed_fields! { Number { 0: u64 } }

impl KeyUpdateReader {
    /// Whether a message is incomplete. No other content may come before its end.
    pub fn is_partial(self) -> bool {
        self.received_bytes != 0
    }

    /// Takes the content of a handshake record. Once the message is complete, returns whether it requests an update in return.
    pub fn push(&mut self, mut fragment: &[u8]) -> Result<Option<bool>, Alert> {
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
    pub fn is_key_exhausted(self) -> bool {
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
pub struct Secrets<C>(pub [u8; SECRETS_BYTES], PhantomData<C>);

impl<C: Cipher> Secrets<C> {
    /// `None` for a cipher suite that is not known here, or secrets that are not as long as its hash.
    pub fn new(suite: u16, client: &[u8], server: &[u8]) -> Option<Secrets<C>> {
        if [client.len(), server.len()] != [Suite::of(suite)?.hash_bytes(); 2] {
            return None;
        }
        let mut bytes = [0; SECRETS_BYTES];
        bytes[..2].copy_from_slice(&suite.to_le_bytes());
        bytes[2..][..client.len()].copy_from_slice(client);
        bytes[2 + SECRET_BYTES_MAX..][..server.len()].copy_from_slice(server);
        Some(Secrets(bytes, PhantomData))
    }

    /// `None` where the shared state has none: its client is plain.
    pub fn read(bytes: &[u8]) -> Option<Secrets<C>> {
        Some(Secrets(*bytes.first_chunk()?, PhantomData)).filter(|secrets: &Self| Suite::of(secrets.suite()).is_some())
    }

    /// The number of the cipher suite.
    pub fn suite(&self) -> u16 {
        u16::from_le_bytes([self.0[0], self.0[1]])
    }

    /// Protects the records that the client sends.
    pub fn client_key(&self) -> Key<C> {
        self.key(2)
    }

    /// Protects the records that the server sends.
    pub fn server_key(&self) -> Key<C> {
        self.key(2 + SECRET_BYTES_MAX)
    }

    fn key(&self, at: usize) -> Key<C> {
        let suite = Suite::of(self.suite()).expect("no other secrets are made");
        Key::derive(suite, self.0[at..][..suite.hash_bytes()].to_vec(), 0)
    }
}

/// The supported cipher suites.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suite {
    /// With SHA-256.
    Aes128Gcm,
    /// With SHA-384.
    Aes256Gcm,
    /// With SHA-256.
    Chacha20Poly1305,
}

impl Suite {
    fn of(id: u16) -> Option<Suite> {
        match id {
            0x1301 => Some(Suite::Aes128Gcm),
            0x1302 => Some(Suite::Aes256Gcm),
            0x1303 => Some(Suite::Chacha20Poly1305),
            _ => None,
        }
    }

    /// The length of its hash, and of its secrets.
    pub fn hash_bytes(self) -> usize {
        if self == Suite::Aes256Gcm { 48 } else { 32 }
    }

    fn key_bytes(self) -> usize {
        if self == Suite::Aes128Gcm { 16 } else { 32 }
    }
}

/// All suites have nonces of this size.
pub type Nonce = [u8; 12];
/// The authentication tag at the end of a record.
pub type Tag = [u8; 16];

/// One key of a cryptographic library.
pub trait Cipher {
    /// HMAC with the suite's hash.
    fn hmac(suite: Suite, key: &[u8], message: &[u8]) -> Vec<u8>;
    /// The key has the suite's length.
    fn new(suite: Suite, key: &[u8]) -> Self;
    /// Encrypts in place. `head` is the additional data.
    fn seal(&mut self, nonce: Nonce, head: &[u8], body: &mut [u8]) -> Tag;
    /// Decrypts in place, and returns whether the tag is right.
    fn open(&mut self, nonce: Nonce, head: &[u8], body: &mut [u8], tag: Tag) -> bool;
}

/// That of one direction. It follows the numbers that it is given through their key updates.
pub struct Key<C> {
    suite: Suite,
    secret: Vec<u8>,
    updates: u16,
    cipher: C,
    first_nonce: Nonce,
}

/// `HKDF-Expand-Label` without a context. No result is longer than a hash, so HKDF has one block (RFC 5869, section 2.3).
fn expand<C: Cipher>(suite: Suite, secret: &[u8], label: &[u8], bytes: usize) -> Vec<u8> {
    const PREFIX: &[u8] = b"tls13 ";
    let lengths = [0, bytes as u8, (PREFIX.len() + label.len()) as u8];
    let mut block = C::hmac(suite, secret, &[&lengths, PREFIX, label, &[0, 1]].concat());
    block.truncate(bytes);
    block
}

impl<C: Cipher> Key<C> {
    fn derive(suite: Suite, secret: Vec<u8>, updates: u16) -> Key<C> {
        let nonce = expand::<C>(suite, &secret, b"iv", size_of::<Nonce>());
        Key {
            cipher: C::new(suite, &expand::<C>(suite, &secret, b"key", suite.key_bytes())),
            first_nonce: nonce.try_into().expect("it has that length"),
            suite,
            secret,
            updates,
        }
    }

    /// Moves on to the key of this record, and gives its nonce.
    fn reach(&mut self, number: Number) -> Nonce {
        assert!(self.updates <= number.updates());
        if self.updates < number.updates() {
            let next = |secret: Vec<u8>, _| expand::<C>(self.suite, &secret, b"traffic upd", secret.len());
            let secret = (self.updates..number.updates()).fold(self.secret.clone(), next);
            *self = Key::derive(self.suite, secret, number.updates());
        }
        let mut nonce = self.first_nonce;
        let pairs = nonce[size_of::<Nonce>() - 8..]
            .iter_mut()
            .zip(number.sequence().to_be_bytes());
        pairs.for_each(|(byte, of_sequence)| *byte ^= of_sequence);
        nonce
    }

    /// Appends a whole record. The caller never gives one number two contents.
    pub fn seal(&mut self, number: Number, content: Content<'_>, records: &mut Vec<u8>) {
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
        let [high, low] = ((bytes.len() + 1 + size_of::<Tag>()) as u16).to_be_bytes();
        let (head, nonce) = ([APPLICATION_DATA, 3, 3, high, low], self.reach(number));
        records.extend_from_slice(&head);
        let from = records.len();
        records.extend_from_slice(bytes);
        records.push(kind);
        let tag = self.cipher.seal(nonce, &head, &mut records[from..]);
        records.extend_from_slice(&tag);
    }

    /// Decrypts a whole record in place. The error is the alert that the sender is to get.
    pub fn open<'a>(&mut self, number: Number, record: &'a mut [u8]) -> Result<Content<'a>, Alert> {
        let nonce = self.reach(number);
        let (head, body) = record
            .split_first_chunk_mut::<HEAD_BYTES>()
            .ok_or(Alert::DECODE_ERROR)?;
        let (padded, tag) = body.split_last_chunk_mut().ok_or(Alert::BAD_RECORD_MAC)?;
        if !self.cipher.open(nonce, head, padded, *tag) {
            return Err(Alert::BAD_RECORD_MAC);
        }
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
