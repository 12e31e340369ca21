//! The WAL records with which a server changes its replication slots.

use pg_slots::store::{self, Values};
use pg_slots::{Change, Mapping, STATE_BYTES, State};
use pg_wal::Major;
use units::{Lsn, VolumeId};
use wire_format::CatalogKey;

/// Whatever a server logs, the catalog gets valid keys, and the next writer can start with files that are inside its directory.
pub(crate) fn follow(data: &[u8]) {
    let volume = VolumeId::from_bytes([1; 16]);
    let mut values = Values::new();
    for data in [&seed()[..], data] {
        let writes = match (Change::decode(data), Mapping::decode(1, data)) {
            (Ok(Some(change)), _) => store::apply(&values, volume, Lsn::ZERO, change).expect("there is room"),
            (_, Ok(mapping)) => store::add_mapping(&values, &mapping),
            _ => return,
        };
        for (name, value) in writes {
            CatalogKey::decode(&CatalogKey::Blob(name.clone()).encode()).expect("a valid key");
            values.remove(&name);
            values.extend(value.map(|value| (name, value)));
        }
    }
    store::recover(&values, volume, true).expect("the slots read back");
    let files = store::files(&values, Major::V15, "pg_logical").expect("the mappings read back");
    assert!(
        files
            .keys()
            .all(|path| path.split('/').count() == 3 && !path.contains(".."))
    );
}

pub(crate) fn seed() -> Vec<u8> {
    let (state, snapshot) = (State([b'a'; STATE_BYTES]), Some("snapshot".into()));
    Change::Saved { state, snapshot }.encode()
}
