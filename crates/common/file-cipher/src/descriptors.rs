//! Which of a server's file descriptors are encrypted.

use std::ffi::c_int;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::OFlags;
use rustix::io::{Errno, Result};

use crate::key::ID_BITS;

/// The kernel's default limit for one process.
const DESCRIPTORS_MAX: usize = 1 << 20;
const IS_ENCRYPTED: u64 = 1 << 63;
const APPENDS: u64 = 1 << 62;

/// An encrypted file that the server has opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenFile {
    /// See [`crate::EncryptedFile::id`].
    pub id: u64,
    /// The server has asked for `O_APPEND`.
    pub appends: bool,
}

/// The flags with which an encrypted file is really opened. A write may have to read and rewrite a block, from a buffer of its own.
pub fn open_flags(flags: c_int) -> c_int {
    let mut flags = OFlags::from_bits_retain(flags.cast_unsigned()) - OFlags::APPEND - OFlags::DIRECT;
    if flags.contains(OFlags::WRONLY) {
        flags = (flags - OFlags::WRONLY) | OFlags::RDWR;
    }
    flags.bits().cast_signed()
}

/// A table for a static variable, which takes memory only for the part that is used. A signal handler may read it.
pub struct Descriptors([AtomicU64; DESCRIPTORS_MAX]);

impl Descriptors {
    /// No descriptor is encrypted.
    #[expect(clippy::new_without_default, reason = "it is too large for a stack")]
    pub const fn new() -> Descriptors {
        Descriptors([const { AtomicU64::new(0) }; DESCRIPTORS_MAX])
    }

    /// `None` if the descriptor is not encrypted.
    #[inline]
    pub fn get(&self, descriptor: c_int) -> Option<OpenFile> {
        let word = self.slot(descriptor)?.load(Ordering::Acquire);
        (word != 0).then_some(OpenFile {
            id: word & ID_BITS,
            appends: word & APPENDS != 0,
        })
    }

    /// Notes an encrypted file.
    pub fn insert(&self, descriptor: c_int, file: OpenFile) -> Result<()> {
        let word = IS_ENCRYPTED | if file.appends { APPENDS } else { 0 } | file.id & ID_BITS;
        self.slot(descriptor)
            .ok_or(Errno::MFILE)?
            .store(word, Ordering::Release);
        Ok(())
    }

    /// Call it before the descriptor is closed, because another thread may get its number at once.
    #[inline]
    pub fn remove(&self, descriptor: c_int) {
        if let Some(slot) = self.slot(descriptor).filter(|slot| slot.load(Ordering::Relaxed) != 0) {
            slot.store(0, Ordering::Release);
        }
    }

    #[inline]
    fn slot(&self, descriptor: c_int) -> Option<&AtomicU64> {
        self.0.get(usize::try_from(descriptor).ok()?)
    }
}
