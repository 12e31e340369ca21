//! The records of TLS 1.3, for a connection whose handshake PostgreSQL has made.
//!
//! Invariant: a record follows from the secret, its [`Number`] and its content alone. So the next backend makes the same bytes again of
//! a record that the last one has sent in part.
//!
//! Source: RFC 8446, sections 4.6.3 (`KeyUpdate`), 5.2 (records), 5.3 (nonces), 7.1 to 7.3 (keys).

use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{self, KeyType, Prk};

/// A record's kind, version and length.
const HEAD_BYTES: usize = 5;
/// What one record carries.
pub(crate) const CONTENT_BYTES_MAX: usize = 1 << 14;
/// The same with all that encryption may add.
pub(crate) const RECORD_BYTES_MAX: usize = HEAD_BYTES + CONTENT_BYTES_MAX + 256;
/// That of SHA-384.
const SECRET_BYTES_MAX: usize = 48;
/// Of [`Secrets`] on the slate.
pub const SECRETS_BYTES: usize = 2 + 2 * SECRET_BYTES_MAX;

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
/// Every encrypted record begins with this, whatever it carries.
pub(crate) const APPLICATION_DATA: u8 = 23;
const KEY_UPDATE: u8 = 24;
const CLOSE_NOTIFY: [u8; 2] = [1, 0];

/// Which record of one direction: the count of key updates in the upper 16 bits, and that of the records since.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Number(pub u64);

const SEQUENCE_BITS: u32 = 48;

impl Number {
    pub(crate) fn next(self) -> Number {
        Number(self.0 + 1)
    }

    /// The first of the next key; `None` after 65,535 keys, each of which every further backend has to derive.
    pub(crate) fn updated(self) -> Option<Number> {
        Some(Number(u64::from(self.updates().checked_add(1)?) << SEQUENCE_BITS))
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
pub(crate) enum Content<'a> {
    Data(&'a [u8]),
    /// The sender's next record has the next key.
    KeyUpdate {
        wants_answer: bool,
    },
    /// Any alert: the sender says nothing more.
    End,
}

/// The first traffic secrets of a connection, as they stand on the slate: the cipher suite, the client's secret, the server's.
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

    /// `None` where the slate has none: its client is plain.
    pub(crate) fn read(bytes: &[u8]) -> Option<Secrets> {
        Some(Secrets(*bytes.first_chunk()?)).filter(|secrets| algorithms(secrets.suite()).is_some())
    }

    pub(crate) fn suite(&self) -> u16 {
        u16::from_le_bytes([self.0[0], self.0[1]])
    }

    pub(crate) fn client_key(&self) -> Key {
        self.key(2)
    }

    pub(crate) fn server_key(&self) -> Key {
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
pub(crate) struct Key {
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
            Content::KeyUpdate { wants_answer } => (HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, wants_answer.into()][..]),
            Content::End => (ALERT, &CLOSE_NOTIFY[..]),
        };
        assert!(bytes.len() <= CONTENT_BYTES_MAX);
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

    /// Decrypts a whole record in its place. `None`: the other side has not made it as this number, or may not send such a one.
    pub(crate) fn open<'a>(&mut self, number: Number, record: &'a mut [u8]) -> Option<Content<'a>> {
        let (nonce, (head, body)) = (self.reach(number), record.split_first_chunk_mut::<HEAD_BYTES>()?);
        let padded = self.cipher.open_in_place(nonce, Aad::from(*head), body).ok()?;
        let end = padded.iter().rposition(|byte| *byte != 0)?;
        match (padded[end], &padded[..end]) {
            (APPLICATION_DATA, bytes) if bytes.len() <= CONTENT_BYTES_MAX => Some(Content::Data(bytes)),
            (HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, wish @ (0 | 1)]) => Some(Content::KeyUpdate {
                wants_answer: wish == 1,
            }),
            (ALERT, _) => Some(Content::End),
            _ => None,
        }
    }
}

/// How many bytes it takes to go on with the record that `bytes` begin with: its head, then all of it. `None`: that is no record.
pub(crate) fn wanted_bytes(bytes: &[u8]) -> Option<usize> {
    match *bytes {
        [APPLICATION_DATA, _, _, high, low, ..] => {
            Some(HEAD_BYTES + usize::from(u16::from_be_bytes([high, low]))).filter(|all| *all <= RECORD_BYTES_MAX)
        }
        [] | [APPLICATION_DATA, ..] => Some(HEAD_BYTES),
        _ => None,
    }
}
