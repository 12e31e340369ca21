//! The files of a stock data directory that an import reads.

use pg_datadir::{catalogs, import, origins, page_check};
use units::{Lsn, PAGE_BYTES};

/// The input serves as a path, a relation map, a page and the file of the replication origins.
pub(crate) fn read(data: &[u8]) {
    let _ = import::classify(&String::from_utf8_lossy(data));
    let _ = origins::parse(&[data, &crc32c::crc32c(data).to_le_bytes()].concat());
    assert!(catalogs::mapped_files(data).chain(catalogs::classes(data)).count() <= data.len());
    let mut page = [0; PAGE_BYTES];
    page.iter_mut().zip(data).for_each(|(byte, given)| *byte = *given);
    let _ = page_check::verify(&page, 0, true, Lsn::ZERO);
    let before = page_check::verify(&page, 0, false, Lsn::MAX);
    page_check::mark_as_logged(&mut page);
    assert_eq!(page_check::verify(&page, 0, false, Lsn::MAX), before);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let page = [
        &[0; 12][..],
        &[28, 0, 32, 0, 0, 32, 4, 32, 0, 0, 0, 0, 32, 128, 0, 1],
        &[24; 132],
    ]
    .concat();
    let origins = [&[0xDE, 0xDA, 0x57, 0x12][..], &[1; 16]].concat();
    vec![page, origins, b"pg_tblspc/1/PG_15_202209061/5/16384_vm.1".into()]
}
