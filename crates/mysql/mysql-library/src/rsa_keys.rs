//! Generates the RSA key pair with which clients protect their passwords on connections without TLS.
//!
//! MySQL would generate it in the data directory, and so put it into the volume. The server's own OpenSSL is used here instead.

use std::ffi::{c_int, c_ulong, c_void};
use std::io;
use std::ptr::null_mut;

use innodb_library::symbols::try_function;

const BITS: c_int = 2048;
const EXPONENT: c_ulong = 65_537;

type Object = *mut c_void;

/// Writes the private key and the public key to standard output, in PEM format, and exits.
pub(crate) fn print_and_exit() -> io::Result<()> {
    // SAFETY: each function has this signature in OpenSSL 1.1 and 3, and gets objects that OpenSSL has returned.
    unsafe {
        let key = try_function::<unsafe extern "C" fn() -> Object>(c"RSA_new")?();
        let exponent = try_function::<unsafe extern "C" fn() -> Object>(c"BN_new")?();
        let output =
            try_function::<unsafe extern "C" fn(c_int, c_int) -> Object>(c"BIO_new_fd")?(libc::STDOUT_FILENO, 0);
        let set_word = try_function::<unsafe extern "C" fn(Object, c_ulong) -> c_int>(c"BN_set_word")?;
        let generate =
            try_function::<unsafe extern "C" fn(Object, c_int, Object, Object) -> c_int>(c"RSA_generate_key_ex")?;
        let write_private = try_function::<
            unsafe extern "C" fn(Object, Object, Object, Object, c_int, Object, Object) -> c_int,
        >(c"PEM_write_bio_RSAPrivateKey")?;
        let write_public = try_function::<unsafe extern "C" fn(Object, Object) -> c_int>(c"PEM_write_bio_RSA_PUBKEY")?;
        let is_written = ![key, exponent, output].contains(&null_mut())
            && set_word(exponent, EXPONENT) == 1
            && generate(key, BITS, exponent, null_mut()) == 1
            && write_private(output, key, null_mut(), null_mut(), 0, null_mut(), null_mut()) == 1
            && write_public(output, key) == 1;
        match is_written {
            true => libc::_exit(0),
            false => Err(io::Error::other("OpenSSL has not generated an RSA key")),
        }
    }
}
