//! An encrypted store in which one part is any bytes. It is opened, read, scrubbed and re-encrypted.

use encryption::{Assignments, DataKey, Keyring, Purpose, VolumeKeys};
use page_store::{StoreConfig, Throttle};
use units::{Lsn, VolumeId};

use super::{
    BEGINNING, JOURNAL, KEY, LAYER, SEGMENT, STATE, append_section, config, disk_with, entry, image_block, index_of,
    open_with, page_key, path, put,
};
use crate::wire::sealed;

/// What the first byte of the input replaces. From `ENCRYPTED_BATCH` to 7, it is the kind of a journal entry.
const BLOCK: u8 = 0;
const INDEX: u8 = 1;
const MANIFEST: u8 = 2;
const ENCRYPTED_BATCH: u8 = 5;

fn key(number: u8) -> DataKey {
    DataKey::from_secret(&[number; 32])
}

fn encrypt(purpose: Purpose, context: &[u8], plaintext: &[u8]) -> Vec<u8> {
    key(1).encrypt(Keyring::simulated(1).salt(), purpose, context, plaintext)
}

fn block() -> Vec<u8> {
    let mut first_key = Vec::new();
    page_key(&mut first_key);
    encrypt(Purpose::Block, &first_key, &image_block())
}

fn index(block: &[u8]) -> Vec<u8> {
    let mut index = [&index_of(block, (100, 100))[..], &[1], &key(1).id().bytes()].concat();
    index.extend(encrypt(Purpose::LayerIndex, &index, &[]));
    index
}

fn manifest() -> Vec<u8> {
    let keys = [&[1][..], &key(1).id().bytes()].concat();
    [
        &b"BORMANI1"[..],
        &[6, 2, 1],
        &SEGMENT.bytes(),
        &[0, 0, 1, 1],
        &keys,
        &keys,
    ]
    .concat()
}

/// Whether the page can be read after a rotation.
pub(crate) fn gives_page(data: &[u8]) -> bool {
    let Some((part, data)) = data.split_first().map(|(part, data)| (part % 8, data)) else {
        return false;
    };
    let unless = |replaced: u8, sound: Vec<u8>| if part == replaced { data.to_vec() } else { sound };
    let disk = disk_with(&sealed(&unless(MANIFEST, manifest())));
    let mut layer = unless(BLOCK, block());
    let index = unless(INDEX, index(&layer));
    append_section(&mut layer, &index, b"BORLAYR3");
    put(&disk, LAYER, &layer);
    if ENCRYPTED_BATCH <= part {
        let mut journal = Vec::new();
        for (kind, payload) in [(BEGINNING, &[0; 16][..]), (STATE, b"state"), (part, data)] {
            entry(&mut journal, 0, kind, payload);
        }
        put(&disk, JOURNAL, &journal);
    }
    let keyring = Keyring::simulated(2);
    let keys = VolumeKeys {
        active: key(2).id(),
        inherited: [].into(),
        retired: [key(1).id()].into(),
    };
    keyring.update(
        [key(1), key(2)],
        Assignments::Volumes([(VolumeId::from_bytes([0; 16]), Some(keys))].into()),
    );
    let Some(opened) = open_with(&disk, StoreConfig { keyring, ..config() }) else {
        return false;
    };
    let _ = opened.store.scrub(&|_| true);
    while opened.store.reencrypt(Throttle::NONE) == Ok(true) {}
    opened.store.read_pages(SEGMENT, &path(), Lsn::MAX, KEY, 1).is_ok()
}

/// Sound parts, among them this batch in encrypted and relocated entries.
pub(crate) fn seeds(batch: &wire_format::EncodedBatch) -> Vec<Vec<u8>> {
    let mut link = wire_format::codec::Writer::default();
    link.position(batch.position());
    link.position(batch.batch().previous);
    link.raw(&[0, 0]);
    let link = link.written();
    let ciphertext = encrypt(Purpose::Batch, &[&SEGMENT.bytes(), link].concat(), batch.bytes());
    let payload = [&[link.len() as u8], link, &ciphertext].concat();
    let parts: [(&[u8], &[u8]); 6] = [
        (&[BLOCK], &block()),
        (&[INDEX], &index(&block())),
        (&[MANIFEST], &manifest()),
        (&[ENCRYPTED_BATCH], &payload),
        (&[6, 50], batch.bytes()),
        (&[7, 50], &payload),
    ];
    parts.map(|(start, rest)| [start, rest].concat()).into()
}
