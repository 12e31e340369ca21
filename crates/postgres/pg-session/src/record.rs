//! The records of TLS 1.3, protected by `ring`.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use ring::hmac;
pub use session_codec::record::*;

/// The first traffic secrets of a connection.
pub type Secrets = session_codec::record::Secrets<Ring>;
/// The key of one direction.
pub type Key = session_codec::record::Key<Ring>;

/// One of `ring`'s keys.
pub struct Ring(LessSafeKey);

fn algorithms(suite: Suite) -> (&'static aead::Algorithm, hmac::Algorithm) {
    match suite {
        Suite::Aes128Gcm => (&aead::AES_128_GCM, hmac::HMAC_SHA256),
        Suite::Aes256Gcm => (&aead::AES_256_GCM, hmac::HMAC_SHA384),
        Suite::Chacha20Poly1305 => (&aead::CHACHA20_POLY1305, hmac::HMAC_SHA256),
    }
}

impl Cipher for Ring {
    fn hmac(suite: Suite, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(algorithms(suite).1, key), message)
            .as_ref()
            .to_vec()
    }

    fn new(suite: Suite, key: &[u8]) -> Ring {
        Ring(LessSafeKey::new(
            UnboundKey::new(algorithms(suite).0, key).expect("it has the suite's length"),
        ))
    }

    fn seal(&mut self, nonce: Nonce, head: &[u8], body: &mut [u8]) -> Tag {
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        let tag = self
            .0
            .seal_in_place_separate_tag(nonce, Aad::from(head), body)
            .expect("a record is short");
        tag.as_ref().try_into().expect("all suites have such tags")
    }

    fn open(&mut self, nonce: Nonce, head: &[u8], body: &mut [u8], tag: Tag) -> bool {
        let nonce = aead::Nonce::assume_unique_for_key(nonce);
        self.0
            .open_in_place_separate_tag(nonce, Aad::from(head), tag.into(), body, 0..)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        text.split_whitespace()
            .map(|digits| u8::from_str_radix(digits, 16).unwrap())
            .collect()
    }

    /// Section 3, "Simple 1-RTT Handshake". The server's record 0 is a session ticket.
    #[test]
    fn records_match_the_traces_of_rfc_8448() {
        let client = "9e 40 64 6c e7 9a 7f 9d c0 5a f8 88 9b ce 65 52 87 5a fa 0b 06 df 00 87 f7 92 eb b7 c1 75 04 a5";
        let server = "a1 1a f9 f0 55 31 f8 56 ad 47 11 6b 45 a9 50 32 82 04 b4 f4 4b fb 6b 3a 4b 4f 1f 3f cb 63 16 43";
        let secrets = Secrets::new(0x1301, &hex(client), &hex(server)).unwrap();
        let payload: Vec<u8> = (0..50).collect();
        let (data, close) = (Content::Data(&payload), Content::Alert(Alert::CLOSE_NOTIFY));
        for (mut key, number, content, expected) in [
            (
                secrets.client_key(),
                0,
                data,
                "17 03 03 00 43 a2 3f 70 54 b6 2c 94 d0 af fa fe 82 28 ba 55 cb ef ac ea
                 42 f9 14 aa 66 bc ab 3f 2b 98 19 a8 a5 b4 6b 39 5b d5 4a 9a 20 44 1e 2b
                 62 97 4e 1f 5a 62 92 a2 97 70 14 bd 1e 3d ea e6 3a ee bb 21 69 49 15 e4",
            ),
            (
                secrets.server_key(),
                1,
                data,
                "17 03 03 00 43 2e 93 7e 11 ef 4a c7 40 e5 38 ad 36 00 5f c4 a4 69 32 fc
                 32 25 d0 5f 82 aa 1b 36 e3 0e fa f9 7d 90 e6 df fc 60 2d cb 50 1a 59 a8
                 fc c4 9c 4b f2 e5 f0 a2 1c 00 47 c2 ab f3 32 54 0d d0 32 e1 67 c2 95 5d",
            ),
            (
                secrets.client_key(),
                1,
                close,
                "17 03 03 00 13 c9 87 27 60 65 56 66 b7 4d 7f f1 15 3e fd 6d b6 d0 b0 e3",
            ),
            (
                secrets.server_key(),
                2,
                close,
                "17 03 03 00 13 b5 8f d6 71 66 eb f5 99 d2 47 20 cf be 7e fa 7a 88 64 a9",
            ),
        ] {
            let mut record = Vec::new();
            key.seal(Number(number), content, &mut record);
            assert_eq!(record, hex(expected));
            assert_eq!(wanted_bytes(&record), Ok(record.len()));
            assert_eq!(key.open(Number(number), &mut record), Ok(content));
        }
    }
}
