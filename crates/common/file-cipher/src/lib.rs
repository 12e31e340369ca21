//! Encrypts a database server's local files without changing their lengths. `docs/internals/formats/encryption.md` has the format.
//!
//! The servers' libraries put it behind the C library's functions, so it makes its system calls directly.
//!
//! Invariants:
//! - After every call, all of a file is ciphertext. A hole reads as zeros.
//! - Nothing is authenticated. The files are protected from someone who reads a disk, not from someone who writes to it.

mod descriptors;
mod file;
mod key;

pub use descriptors::{Descriptors, OpenFile, open_flags};
pub use file::EncryptedFile;
pub use key::{FILE_KEY_BYTES, FileKey};

#[cfg(test)]
mod tests;
