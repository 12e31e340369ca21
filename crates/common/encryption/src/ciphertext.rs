//! The layout of a ciphertext: a header, the encrypted bytes, and the authentication tag.

use ring::rand::{SecureRandom, SystemRandom};

use crate::key_id::KeyId;

/// No unencrypted batch begins with its first byte, and no unencrypted block is as long as it says.
const MAGIC: [u8; 4] = [0xB0, b'E', 1, 0xFF];
const KEY_ID_BYTES: usize = 16;
const SALT_BYTES: usize = 24;

/// The length of the header, which is all that [`key_of`] needs.
pub const HEADER_BYTES: usize = MAGIC.len() + KEY_ID_BYTES + SALT_BYTES;
/// How much longer a ciphertext is than its plaintext.
pub const OVERHEAD_BYTES: usize = HEADER_BYTES + ring::aead::MAX_TAG_LEN;

/// What a message contains. A ciphertext of one purpose is not accepted for another. The numbers are part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// A block of a layer or of a backup. Its context is its first key, as the index has it.
    Block = 1,
    /// A batch in the journal.
    Batch = 2,
    /// The body of an object in a backup repository.
    BackupObject = 3,
    /// A value in the metadata store. Its context is its key.
    Metadata = 4,
    /// A page in an instance's disk cache or spill file.
    LocalPage = 5,
    /// Other data keys.
    Keys = 6,
    /// An empty message that authenticates the index of a layer, which is its context.
    LayerIndex = 7,
    /// An empty message that authenticates the page filters of a layer. Its context is the index's ciphertext, and the filters.
    LayerFilters = 8,
}

/// Makes the key of one message unique. Encryption consumes it.
pub struct Salt(pub(crate) [u8; SALT_BYTES]);

impl Salt {
    /// A salt from the kernel's random number generator.
    pub fn random() -> Salt {
        let mut bytes = [0; SALT_BYTES];
        fill_random(&mut bytes);
        Salt(bytes)
    }

    /// A reproducible salt for the simulator, which must not pass the same numbers twice.
    pub(crate) fn simulated(stream: u64, number: u64) -> Salt {
        let mut bytes = [0; SALT_BYTES];
        bytes[..8].copy_from_slice(&stream.to_le_bytes());
        bytes[8..16].copy_from_slice(&number.to_le_bytes());
        Salt(bytes)
    }
}

/// Why a ciphertext gave no plaintext.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecryptError {
    /// The ciphertext may be intact.
    #[error("the data key {0} is not available")]
    MissingKey(KeyId),
    /// It was changed or truncated, or it belongs somewhere else.
    #[error("the encrypted data failed authentication")]
    Corrupt,
}

/// Whether the bytes begin as a ciphertext does.
pub fn is_encrypted(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// The key that a ciphertext names, or `None` if the bytes do not begin with a header.
pub fn key_of(bytes: &[u8]) -> Option<KeyId> {
    let header = bytes.get(..HEADER_BYTES)?.strip_prefix(&MAGIC)?;
    header.first_chunk().copied().map(KeyId::from_bytes)
}

pub(crate) fn write_header(key: KeyId, salt: &Salt, output: &mut Vec<u8>) {
    output.extend_from_slice(&MAGIC);
    output.extend_from_slice(&key.bytes());
    output.extend_from_slice(&salt.0);
}

pub(crate) fn fill_random(bytes: &mut [u8]) {
    let filled = SystemRandom::new().fill(bytes);
    filled.expect("getrandom does not fail once the kernel has booted");
}
