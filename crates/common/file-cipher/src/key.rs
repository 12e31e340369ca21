//! A key for local files, and its two modes.

use std::fmt;
use std::sync::Arc;

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes256, Aes256Enc, Block};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::rand::{GetRandomFlags, getrandom};

/// The length of a [`FileKey`], which consists of two keys for AES-256.
pub const FILE_KEY_BYTES: usize = 64;
pub(crate) const BLOCK_BYTES: usize = 16;
/// The blocks that are passed to AES at once.
const BATCH_BLOCKS: usize = 64;
/// Keeps the counters of the key stream apart from the tweaks, which must stay secret.
const STREAM: u64 = 1 << 63;
/// The bits of a file's ID that count.
pub(crate) const ID_BITS: u64 = u64::MAX >> 2;

/// It is cheap to clone, and `Debug` shows nothing of it.
#[derive(Clone)]
pub struct FileKey(Arc<Material>);

struct Material {
    secret: [u8; FILE_KEY_BYTES],
    data: Aes256,
    tweak: Aes256Enc,
}

impl FileKey {
    /// A new random key.
    pub fn generate() -> FileKey {
        let mut secret = [0; FILE_KEY_BYTES];
        let filled = getrandom(&mut secret, GetRandomFlags::empty());
        assert_eq!(
            filled,
            Ok(FILE_KEY_BYTES),
            "getrandom fills 256 bytes once the kernel has booted"
        );
        FileKey::from_secret(secret)
    }

    /// The key with these random bytes.
    pub fn from_secret(secret: [u8; FILE_KEY_BYTES]) -> FileKey {
        let (data, tweak) = secret.split_at(FILE_KEY_BYTES / 2);
        FileKey(Arc::new(Material {
            data: Aes256::new_from_slice(data).expect("half of the secret is a key"),
            tweak: Aes256Enc::new_from_slice(tweak).expect("half of the secret is a key"),
            secret,
        }))
    }

    /// The key as one word, for a server's environment. It must never reach a file or a log.
    pub fn encode(&self) -> String {
        BASE64_STANDARD.encode(self.0.secret)
    }

    /// The key in such a word.
    pub fn decode(word: &str) -> Option<FileKey> {
        Some(FileKey::from_secret(
            BASE64_STANDARD.decode(word).ok()?.try_into().ok()?,
        ))
    }

    /// Encrypts or decrypts bytes at any offset in counter mode. A byte does not depend on its neighbors, so another process may read
    /// it while they are written. The mode is only for files in which an offset never gets a second value.
    pub fn apply_stream(&self, file: u64, offset: u64, bytes: &mut [u8]) {
        let (mut offset, mut rest, mut batch) = (offset, bytes, [Block::default(); BATCH_BLOCKS]);
        while !rest.is_empty() {
            let skipped = offset as usize % BLOCK_BYTES;
            let (now, later) = rest.split_at_mut(rest.len().min(BATCH_BLOCKS * BLOCK_BYTES - skipped));
            let stream = &mut batch[..(skipped + now.len()).div_ceil(BLOCK_BYTES)];
            self.fill(file, STREAM | (offset / BLOCK_BYTES as u64), stream);
            xor(now, &Block::slice_as_flattened(stream)[skipped..]);
            (offset, rest) = (offset + now.len() as u64, later);
        }
    }

    /// Encrypts with XTS, in which each block is a data unit. Only the end of a file may be a partial block.
    pub(crate) fn encrypt(&self, file: u64, offset: u64, bytes: &mut [u8]) {
        self.apply_xts(file, offset, bytes, |blocks| self.0.data.encrypt_blocks(blocks));
    }

    /// The inverse. No ciphertext is a block of zeros in practice, so that is a hole.
    pub(crate) fn decrypt(&self, file: u64, offset: u64, bytes: &mut [u8]) {
        let is_hole = |block: &[u8; BLOCK_BYTES]| *block == [0; BLOCK_BYTES];
        let blocks = bytes.as_chunks().0.iter().enumerate();
        let holes = Vec::from_iter(blocks.filter_map(|(index, block)| is_hole(block).then_some(index)));
        self.apply_xts(file, offset, bytes, |blocks| self.0.data.decrypt_blocks(blocks));
        let blocks = bytes.as_chunks_mut().0;
        holes.into_iter().for_each(|index| blocks[index] = [0; BLOCK_BYTES]);
    }

    fn apply_xts(&self, file: u64, offset: u64, bytes: &mut [u8], cipher: impl Fn(&mut [Block])) {
        assert!(offset.is_multiple_of(BLOCK_BYTES as u64));
        let (blocks, tail) = Block::slice_as_chunks_mut(bytes);
        self.apply_stream(file, offset + (blocks.len() * BLOCK_BYTES) as u64, tail);
        let mut batch = [Block::default(); BATCH_BLOCKS];
        let numbers = (offset / BLOCK_BYTES as u64..).step_by(BATCH_BLOCKS);
        for (blocks, first) in blocks.chunks_mut(BATCH_BLOCKS).zip(numbers) {
            let tweaks = &mut batch[..blocks.len()];
            self.fill(file, first, tweaks);
            xor(Block::slice_as_flattened_mut(blocks), Block::slice_as_flattened(tweaks));
            cipher(blocks);
            xor(Block::slice_as_flattened_mut(blocks), Block::slice_as_flattened(tweaks));
        }
    }

    /// Encrypts consecutive numbers of a file.
    fn fill(&self, file: u64, first: u64, blocks: &mut [Block]) {
        for (block, index) in blocks.iter_mut().zip(0..BATCH_BLOCKS as u64) {
            *block = (u128::from(file & ID_BITS) << 64 | u128::from(first.wrapping_add(index)))
                .to_le_bytes()
                .into();
        }
        self.0.tweak.encrypt_blocks(blocks);
    }
}

fn xor(bytes: &mut [u8], mask: &[u8]) {
    bytes.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
}

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileKey")
    }
}
