//! The envelope of a key set, which a restore reads from a bucket.

use encryption::DataKey;
use key_service::KeyEnvelope;

/// It was generated with OpenSSL's HKDF and AES-GCM. Its active key consists of sevens, and its older key of eights.
pub(crate) const SEED: &[u8] = include_bytes!("../corpus/key-envelope/file.json");

/// Returns whether the older keys were decrypted. No master key is used, because the input chooses its path.
pub(crate) fn open(data: &[u8]) -> bool {
    let Ok(envelope) = KeyEnvelope::decode(data) else {
        return false;
    };
    assert_eq!(KeyEnvelope::decode(&envelope.encode()).as_ref(), Ok(&envelope));
    let keys = envelope.open_with_data_key(&DataKey::from_secret(&[7; 32]));
    keys.inspect(|keys| assert_eq!(keys.older, [DataKey::from_secret(&[8; 32])]))
        .is_ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seed_opens() {
        assert!(super::open(super::SEED));
    }
}
