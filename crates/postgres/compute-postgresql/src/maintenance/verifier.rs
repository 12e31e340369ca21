//! SCRAM-SHA-256 verifiers in the form that `pg_authid` stores (RFC 5802, section 3, and RFC 5803).

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::{digest, hmac, pbkdf2};

/// A role can choose its own count, and must not occupy the instance with it. PostgreSQL uses 4,096.
const ITERATIONS_MAX: u32 = 1_000_000;

/// The verifier of a password with the salt and the iteration count of `current`, unless that is no SCRAM verifier. The password must be
/// printable ASCII, which SASLprep leaves unchanged.
pub(super) fn with_salt_of(current: &str, password: &str) -> Option<String> {
    let (parameters, _keys) = current.strip_prefix("SCRAM-SHA-256$")?.split_once('$')?;
    let (iterations, salt) = parameters.split_once(':')?;
    let iterations = iterations
        .parse()
        .ok()
        .filter(|count: &NonZeroU32| count.get() <= ITERATIONS_MAX)?;
    let mut salted = [0; digest::SHA256_OUTPUT_LEN];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        iterations,
        &BASE64_STANDARD.decode(salt).ok()?,
        password.as_bytes(),
        &mut salted,
    );
    let key = hmac::Key::new(hmac::HMAC_SHA256, &salted);
    let stored_key = BASE64_STANDARD.encode(digest::digest(
        &digest::SHA256,
        hmac::sign(&key, b"Client Key").as_ref(),
    ));
    let server_key = BASE64_STANDARD.encode(hmac::sign(&key, b"Server Key"));
    Some(format!("SCRAM-SHA-256${iterations}:{salt}${stored_key}:{server_key}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7677_has_its_verifier() {
        let expected = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$\
                        WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";
        assert_eq!(with_salt_of(expected, "pencil").as_deref(), Some(expected));
    }

    #[test]
    fn other_forms_have_no_salt() {
        for current in [
            "",
            "md5abc",
            "SCRAM-SHA-256$0:AA==$",
            "SCRAM-SHA-256$2000000:AA==$",
            "SCRAM-SHA-256$1:A'==$",
        ] {
            assert_eq!(with_salt_of(current, "pencil"), None, "{current}");
        }
    }
}
