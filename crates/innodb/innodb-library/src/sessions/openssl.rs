//! The server's own OpenSSL, which also protects the records of a session.

#![allow(non_snake_case, reason = "the names are OpenSSL's")]

use std::ffi::{c_char, c_int, c_uint, c_void};
use std::ptr::{null, null_mut};

use session_codec::record::{Cipher, Nonce, Suite, Tag};

use crate::calls::next;

/// Any of OpenSSL's own structures.
pub(super) type Opaque = *mut c_void;
type MessageCallback = unsafe extern "C" fn(c_int, c_int, c_int, *const u8, usize, Opaque, Opaque);

/// `EVP_CTRL_AEAD_GET_TAG` and `EVP_CTRL_AEAD_SET_TAG`.
const GET_TAG: c_int = 0x10;
const SET_TAG: c_int = 0x11;

next! {
    fn SSL_accept(connection: Opaque) -> c_int;
    fn SSL_read(connection: Opaque, into: *mut u8, count: c_int) -> c_int;
    fn SSL_write(connection: Opaque, bytes: *const u8, count: c_int) -> c_int;
    fn SSL_shutdown(connection: Opaque) -> c_int;
    fn SSL_get_error(connection: Opaque, result: c_int) -> c_int;
    fn SSL_get_fd(connection: Opaque) -> c_int;
    fn SSL_get_rbio(connection: Opaque) -> Opaque;
    fn SSL_get_SSL_CTX(connection: Opaque) -> Opaque;
    fn SSL_get_session(connection: Opaque) -> Opaque;
    fn SSL_get_current_cipher(connection: Opaque) -> Opaque;
    fn SSL_get0_peer_certificate(connection: Opaque) -> Opaque;
    fn SSL_has_pending(connection: Opaque) -> c_int;
    fn SSL_set_msg_callback(connection: Opaque, callback: MessageCallback) -> ();
    fn SSL_set_session(connection: Opaque, session: Opaque) -> c_int;
    fn SSL_CTX_set_keylog_callback(context: Opaque, callback: unsafe extern "C" fn(Opaque, *const c_char)) -> ();
    fn SSL_CIPHER_get_protocol_id(cipher: Opaque) -> u16;
    fn SSL_CIPHER_find(connection: Opaque, suite: *const [u8; 2]) -> Opaque;
    fn SSL_SESSION_new() -> Opaque;
    fn SSL_SESSION_free(session: Opaque) -> ();
    fn SSL_SESSION_set_cipher(session: Opaque, cipher: Opaque) -> c_int;
    fn SSL_SESSION_get_max_fragment_length(session: Opaque) -> u8;
    fn BIO_number_read(socket: Opaque) -> u64;
    fn BIO_number_written(socket: Opaque) -> u64;
    fn EVP_sha256() -> Opaque;
    fn EVP_sha384() -> Opaque;
    fn EVP_aes_128_gcm() -> Opaque;
    fn EVP_aes_256_gcm() -> Opaque;
    fn EVP_chacha20_poly1305() -> Opaque;
    fn HMAC(hash: Opaque, key: *const u8, key_bytes: c_int, bytes: *const u8, count: usize, into: *mut u8, length: *mut c_uint) -> Opaque;
    fn EVP_CIPHER_CTX_new() -> Opaque;
    fn EVP_CIPHER_CTX_free(context: Opaque) -> ();
    fn EVP_CIPHER_CTX_ctrl(context: Opaque, request: c_int, count: c_int, bytes: *mut u8) -> c_int;
    fn EVP_CipherInit_ex(context: Opaque, cipher: Opaque, engine: Opaque, key: *const u8, nonce: *const u8, encrypts: c_int) -> c_int;
    fn EVP_CipherUpdate(context: Opaque, into: *mut u8, written: *mut c_int, bytes: *const u8, count: c_int) -> c_int;
    fn EVP_CipherFinal_ex(context: Opaque, into: *mut u8, written: *mut c_int) -> c_int;
}

/// An `EVP_CIPHER_CTX` with its key.
pub(super) struct Evp(Opaque);

// SAFETY: a context belongs to no thread.
unsafe impl Send for Evp {}

impl Evp {
    fn run(&mut self, encrypts: bool, nonce: Nonce, head: &[u8], body: &mut [u8], tag: &mut Tag) -> bool {
        let (start, mut written) = (body.as_mut_ptr(), 0);
        // SAFETY: the pointers and lengths are those of slices. These ciphers work in place, and write nothing at the end.
        unsafe {
            let mut pass_tag =
                |request| EVP_CIPHER_CTX_ctrl(self.0, request, tag.len() as c_int, tag.as_mut_ptr()) == 1;
            EVP_CipherInit_ex(self.0, null_mut(), null_mut(), null(), nonce.as_ptr(), encrypts.into()) == 1
                && EVP_CipherUpdate(self.0, null_mut(), &raw mut written, head.as_ptr(), head.len() as c_int) == 1
                && EVP_CipherUpdate(self.0, start, &raw mut written, start, body.len() as c_int) == 1
                && (encrypts || pass_tag(SET_TAG))
                && EVP_CipherFinal_ex(self.0, start, &raw mut written) == 1
                && (!encrypts || pass_tag(GET_TAG))
        }
    }
}

impl Cipher for Evp {
    fn hmac(suite: Suite, key: &[u8], message: &[u8]) -> Vec<u8> {
        let mut digest = vec![0; suite.hash_bytes()];
        // SAFETY: the pointers and lengths are those of slices, and the digest has the hash's length.
        let result = unsafe {
            let hash = if suite == Suite::Aes256Gcm {
                EVP_sha384()
            } else {
                EVP_sha256()
            };
            HMAC(
                hash,
                key.as_ptr(),
                key.len() as c_int,
                message.as_ptr(),
                message.len(),
                digest.as_mut_ptr(),
                null_mut(),
            )
        };
        assert!(!result.is_null(), "OpenSSL has SHA-2");
        digest
    }

    fn new(suite: Suite, key: &[u8]) -> Evp {
        // SAFETY: the key has the cipher's length.
        unsafe {
            let cipher = match suite {
                Suite::Aes128Gcm => EVP_aes_128_gcm(),
                Suite::Aes256Gcm => EVP_aes_256_gcm(),
                Suite::Chacha20Poly1305 => EVP_chacha20_poly1305(),
            };
            let context = EVP_CIPHER_CTX_new();
            let has_key =
                !context.is_null() && EVP_CipherInit_ex(context, cipher, null_mut(), key.as_ptr(), null(), 1) == 1;
            assert!(has_key, "OpenSSL has negotiated this cipher");
            Evp(context)
        }
    }

    fn seal(&mut self, nonce: Nonce, head: &[u8], body: &mut [u8]) -> Tag {
        let mut tag = Tag::default();
        assert!(self.run(true, nonce, head, body, &mut tag), "encryption cannot fail");
        tag
    }

    fn open(&mut self, nonce: Nonce, head: &[u8], body: &mut [u8], mut tag: Tag) -> bool {
        self.run(false, nonce, head, body, &mut tag)
    }
}

impl Drop for Evp {
    fn drop(&mut self) {
        // SAFETY: nothing else has the context.
        unsafe { EVP_CIPHER_CTX_free(self.0) }
    }
}
