use std::collections::BTreeSet;

use units::VolumeId;

use super::*;

fn sample() -> (DataKey, Vec<u8>) {
    let key = DataKey::from_secret(&[7; KEY_BYTES]);
    let ciphertext = key.encrypt(Salt::simulated(1, 2), Purpose::Block, b"context", b"plaintext");
    (key, ciphertext)
}

/// The expected bytes were computed with OpenSSL's HMAC and AES-GCM.
#[test]
fn the_format_is_stable() {
    let (key, ciphertext) = sample();
    let header = "b04501ff12fe3e339952ec4642015c1a45690263010000000000000002000000000000000000000000000000";
    let body = "78e36eb91869701470c6aee50d590fc42c680d954859b386dd";
    let hex = String::from_iter(ciphertext.iter().map(|byte| format!("{byte:02x}")));
    assert_eq!(hex, format!("{header}{body}"));
    assert_eq!(
        key.decrypt(Purpose::Block, b"context", &ciphertext).unwrap(),
        b"plaintext"
    );
}

#[test]
fn a_changed_truncated_or_misplaced_ciphertext_is_refused() {
    let (key, ciphertext) = sample();
    for bit in 0..ciphertext.len() * 8 {
        let mut changed = ciphertext.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(key.decrypt(Purpose::Block, b"context", &changed).is_err(), "bit {bit}");
    }
    let corrupt = Err(DecryptError::Corrupt);
    for length in 0..ciphertext.len() {
        assert_eq!(key.decrypt(Purpose::Block, b"context", &ciphertext[..length]), corrupt);
    }
    assert_eq!(key.decrypt(Purpose::Block, b"elsewhere", &ciphertext), corrupt);
    assert_eq!(key.decrypt(Purpose::Batch, b"context", &ciphertext), corrupt);
}

#[test]
fn the_same_plaintext_never_gets_the_same_key_stream() {
    let (key, keyring) = (DataKey::generate(), Keyring::default());
    let encrypt = |_| {
        key.encrypt(keyring.salt(), Purpose::Batch, b"", &[0; 16])
            .split_off(HEADER_BYTES)
    };
    assert_eq!(BTreeSet::from_iter((0..1000).map(encrypt)).len(), 1000);
}

#[test]
fn a_volume_is_not_written_until_its_key_is_known() {
    let ((key, ciphertext), keyring) = (sample(), Keyring::default());
    let [encrypted, unencrypted, unknown] = [1, 2, 3].map(|byte| VolumeId::from_bytes([byte; 16]));
    assert_eq!(keyring.active_key(unknown), Ok(None));

    let keys = VolumeKeys {
        active: key.id(),
        inherited: BTreeSet::new(),
        retired: BTreeSet::new(),
    };
    let assignments = Assignments::Volumes([(encrypted, Some(keys)), (unencrypted, None)].into());
    keyring.update([], assignments.clone());
    assert_eq!(keyring.active_key(unencrypted), Ok(None));
    assert_eq!(keyring.active_key(unknown), Err(KeyUnavailable::UnknownVolume(unknown)));
    assert_eq!(keyring.active_key(encrypted), Err(KeyUnavailable::MissingKey(key.id())));
    let decrypted = keyring.decrypt(Purpose::Block, b"context", &ciphertext);
    assert_eq!(decrypted, Err(DecryptError::MissingKey(key.id())));

    keyring.update([key.clone()], assignments.clone());
    keyring.update([], assignments);
    assert_eq!(keyring.active_key(encrypted), Ok(Some(key)));
    assert_eq!(keyring.generation(), 2);
}
