//! Verifies a page of another server, and prepares it for the volume.
//!
//! Source: `PageIsVerifiedExtended` in `bufpage.c`, and the algorithm that `storage/checksum_impl.h` defines.

use units::{Lsn, PAGE_BYTES};

/// No record ends below this LSN. The library keeps a written page with a lower one in memory, because the volume might lack it.
const LOWEST_REAL_LSN: u32 = 0x10_0000;
/// `PD_VALID_FLAG_BITS`.
const VALID_FLAGS: u16 = 7;
const CHECKSUM_AT: usize = 8;
const FNV_PRIME: u32 = 16_777_619;
/// The checksum hashes 32 interleaved columns of words, which begin with these values.
const SEEDS: [u32; 32] = [
    0x5B1F36E9, 0xB8525960, 0x02AB50AA, 0x1DE66D2A, 0x79FF467A, 0x9BB9F8A3, 0x217E7CD2, 0x83E13D2C, 0xF8D4474F,
    0xE39EB970, 0x42C6AE16, 0x993216FA, 0x7B093B5D, 0x98DAFF3C, 0xF718902A, 0x0B1C9CDB, 0xE58F764B, 0x187636BC,
    0x5D7B3BB1, 0xE73DE7DE, 0x92BEC979, 0xCCA6C0B2, 0x304A0979, 0x85AA43D4, 0x783125BB, 0x6CA8EAA2, 0xE407EAC6,
    0x4B5CFC3E, 0x9FBF8C76, 0x15CA20BE, 0xF2CA9FD3, 0x959BD756,
];
const ROW_BYTES: usize = 4 * SEEDS.len();

/// What is wrong with a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PageDamage {
    /// PostgreSQL would not read it.
    #[error("its header is invalid")]
    Header,
    /// It has changed since it was written.
    #[error("its checksum does not match")]
    Checksum,
    /// The files were copied while the server ran, or the WAL was reset.
    #[error("it was changed at {0}, after the end of the WAL")]
    Future(Lsn),
}

/// Checks a page of a cluster whose WAL ends at `end`.
pub fn verify(page: &[u8; PAGE_BYTES], block: u32, has_checksum: bool, end: Lsn) -> Result<(), PageDamage> {
    let [stored, flags, lower, upper, special] = [CHECKSUM_AT, 10, 12, 14, 16].map(|at| half(page, at));
    if upper == 0 {
        return (*page == [0; PAGE_BYTES]).then_some(()).ok_or(PageDamage::Header);
    }
    if VALID_FLAGS < flags || ![lower, upper, special, PAGE_BYTES as u16].is_sorted() || !special.is_multiple_of(8) {
        return Err(PageDamage::Header);
    }
    if has_checksum && stored != checksum(page, block) {
        return Err(PageDamage::Checksum);
    }
    (lsn(page) <= end).then_some(()).ok_or(PageDamage::Future(lsn(page)))
}

/// Gives the lowest real LSN to an initialized page that was never logged, as with `wal_level = minimal`.
pub fn mark_as_logged(page: &mut [u8; PAGE_BYTES]) {
    if half(page, 14) != 0 && lsn(page).raw() < LOWEST_REAL_LSN.into() {
        page[4..8].copy_from_slice(&LOWEST_REAL_LSN.to_le_bytes());
    }
}

fn half(page: &[u8; PAGE_BYTES], at: usize) -> u16 {
    u16::from_le_bytes([page[at], page[at + 1]])
}

/// The upper half is stored first.
fn lsn(page: &[u8; PAGE_BYTES]) -> Lsn {
    Lsn::from_raw(u64::from_le_bytes(page.as_chunks().0[0]).rotate_left(32))
}

fn checksum(page: &[u8; PAGE_BYTES], block: u32) -> u16 {
    let (rows, mut columns) = (page.as_chunks::<ROW_BYTES>().0, SEEDS);
    let mut first = rows[0];
    first[CHECKSUM_AT..CHECKSUM_AT + 2].fill(0);
    for row in [&[first], &rows[1..], &[[0; ROW_BYTES]; 2]].into_iter().flatten() {
        for (column, word) in columns.iter_mut().zip(row.as_chunks().0) {
            let mixed = *column ^ u32::from_le_bytes(*word);
            *column = mixed.wrapping_mul(FNV_PRIME) ^ (mixed >> 17);
        }
    }
    (columns.iter().fold(block, |sum, column| sum ^ column) % 0xFFFF + 1) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_told_from_unused_and_unlogged_pages() {
        let mut page = [0; PAGE_BYTES];
        mark_as_logged(&mut page);
        assert_eq!(verify(&page, 7, true, Lsn::ZERO), Ok(()));
        page[12] = 24;
        assert_eq!(verify(&page, 7, false, Lsn::ZERO), Err(PageDamage::Header));
        (page[15], page[17]) = (0x20, 0x20);
        let sum = checksum(&page, 7);
        page[8..10].copy_from_slice(&sum.to_le_bytes());
        assert_eq!(verify(&page, 7, true, Lsn::ZERO), Ok(()));
        assert_eq!(verify(&page, 8, true, Lsn::ZERO), Err(PageDamage::Checksum));
        mark_as_logged(&mut page);
        assert_eq!(
            verify(&page, 7, false, Lsn::ZERO),
            Err(PageDamage::Future(Lsn::from_raw(0x10_0000)))
        );
    }
}
