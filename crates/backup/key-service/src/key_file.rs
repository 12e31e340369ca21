//! A master key in a file.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use encryption::{DataKey, DecryptError, KEY_BYTES, KeyId, Purpose, Salt};

use crate::error::KeyError;
use crate::error::KeyErrorKind::Invalid;
use crate::files;

pub(crate) fn wrap(path: &Path, key: &DataKey) -> Result<String, KeyError> {
    let wrapped = load(path)?.encrypt(Salt::random(), Purpose::Keys, &key.id().bytes(), key.secret());
    Ok(STANDARD.encode(wrapped))
}

pub(crate) fn unwrap(path: &Path, id: KeyId, wrapped: &str) -> Result<Vec<u8>, KeyError> {
    let wrapped = STANDARD.decode(wrapped).map_err(|_| KeyError::damaged_envelope())?;
    load(path)?
        .decrypt(Purpose::Keys, &id.bytes(), &wrapped)
        .map_err(|error| match error {
            DecryptError::MissingKey(_) => KeyError::wrong_key("the file contains another key"),
            DecryptError::Corrupt => KeyError::damaged_envelope(),
        })
}

fn load(path: &Path) -> Result<DataKey, KeyError> {
    let content = files::read(path)?;
    let secret = parse(&content).ok_or_else(|| {
        let why = format!(
            "the file has {} bytes, which are not {KEY_BYTES} random bytes in binary, hexadecimal or base64",
            content.len()
        );
        Invalid.error(
            why,
            "a passphrase is not a key; `openssl rand -hex 32` generates a new key",
        )
    })?;
    Ok(DataKey::from_secret(&secret))
}

fn parse(content: &[u8]) -> Option<[u8; KEY_BYTES]> {
    if let Some((secret, b"" | b"\n" | b"\r\n")) = content.split_first_chunk() {
        // This is a passphrase, or the text of a shorter key. Fewer than one in 10^12 random keys is printable.
        let is_text = secret
            .iter()
            .all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
        return (!is_text).then_some(*secret);
    }
    let text = object_store::decode_text(content).replace(char::is_whitespace, "");
    let digits = text
        .strip_prefix("0x")
        .unwrap_or(&text)
        .chars()
        .map(|digit| digit.to_digit(16));
    let bytes = match Option::<Vec<u32>>::from_iter(digits) {
        Some(digits) if digits.len() == 2 * KEY_BYTES => {
            Vec::from_iter(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8))
        }
        Some(_) => return None,
        None => STANDARD_NO_PAD
            .decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/"))
            .ok()?,
    };
    bytes.try_into().ok()
}
