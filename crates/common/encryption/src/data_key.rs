//! A data key, and the encryption of one message with it.

use std::fmt;
use std::sync::Arc;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Prk};
use zeroize::Zeroizing;

use crate::ciphertext::{self, DecryptError, HEADER_BYTES, OVERHEAD_BYTES, Purpose, Salt};
use crate::key_id::KeyId;

/// The length of a data key.
pub const KEY_BYTES: usize = 32;

/// A random 256-bit key. It is cheap to clone, and `Debug` shows only its ID.
#[derive(Clone)]
pub struct DataKey(Arc<Material>);

struct Material {
    id: KeyId,
    secret: Zeroizing<[u8; KEY_BYTES]>,
    derivation: Prk,
}

impl DataKey {
    /// A new random key.
    pub fn generate() -> DataKey {
        let mut secret = Zeroizing::new([0; KEY_BYTES]);
        ciphertext::fill_random(secret.as_mut());
        DataKey::from_secret(&secret)
    }

    /// The key with these random bytes.
    pub fn from_secret(secret: &[u8; KEY_BYTES]) -> DataKey {
        // A uniformly random key needs no extraction step (RFC 5869, section 3.3).
        let derivation = Prk::new_less_safe(HKDF_SHA256, secret);
        let fingerprint = expand(&derivation, "key id");
        DataKey(Arc::new(Material {
            id: KeyId::from_bytes(*fingerprint.first_chunk().expect("an ID is shorter than a key")),
            secret: Zeroizing::new(*secret),
            derivation,
        }))
    }

    /// The ID is derived from the key, so it exposes a key service that returns another one.
    pub fn id(&self) -> KeyId {
        self.0.id
    }

    /// The key itself, to be wrapped or passed to another daemon. It must never reach a file or a log.
    pub fn secret(&self) -> &[u8; KEY_BYTES] {
        &self.0.secret
    }

    /// A key for another use, from which this one cannot be found. The label names that use.
    pub fn derive(&self, label: &str) -> [u8; KEY_BYTES] {
        expand(&self.0.derivation, label)
    }

    /// Returns the ciphertext. The context says where it belongs: it is authenticated but not stored.
    pub fn encrypt(&self, salt: Salt, purpose: Purpose, context: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(plaintext.len() + OVERHEAD_BYTES);
        ciphertext::write_header(self.id(), &salt, &mut output);
        output.extend_from_slice(plaintext);
        let (header, body) = output.split_at_mut(HEADER_BYTES);
        let (key, nonce) = self.message_key(purpose, header);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(context), body);
        output.extend_from_slice(tag.expect("a message is shorter than 64 GiB").as_ref());
        output
    }

    /// Returns the plaintext of a ciphertext that was made with the same purpose and context.
    pub fn decrypt(&self, purpose: Purpose, context: &[u8], ciphertext: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let named = ciphertext::key_of(ciphertext).ok_or(DecryptError::Corrupt)?;
        if named != self.id() {
            return Err(DecryptError::MissingKey(named));
        }
        let (header, body) = ciphertext.split_at(HEADER_BYTES);
        let (key, nonce) = self.message_key(purpose, header);
        let mut plaintext = body.to_vec();
        let opened = key.open_in_place(nonce, Aad::from(context), &mut plaintext);
        let length = opened.map_err(|_| DecryptError::Corrupt)?.len();
        plaintext.truncate(length);
        Ok(plaintext)
    }

    /// The key depends on the whole header and encrypts one message, so the nonce is constant.
    fn message_key(&self, purpose: Purpose, header: &[u8]) -> (LessSafeKey, Nonce) {
        let info = [header, &[purpose as u8]];
        let key = self.0.derivation.expand(&info, &AES_256_GCM);
        let key = LessSafeKey::new(key.expect("a key is as long as one hash").into());
        (key, Nonce::assume_unique_for_key([0; NONCE_LEN]))
    }
}

fn expand(derivation: &Prk, label: &str) -> [u8; KEY_BYTES] {
    let (info, mut derived) = ([b"borealis ", label.as_bytes()], [0; KEY_BYTES]);
    let filled = derivation
        .expand(&info, HKDF_SHA256)
        .and_then(|expanded| expanded.fill(&mut derived));
    filled.expect("a key is as long as one hash");
    derived
}

impl PartialEq for DataKey {
    fn eq(&self, other: &DataKey) -> bool {
        self.id() == other.id()
    }
}

impl Eq for DataKey {}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "data key {}", self.id())
    }
}
