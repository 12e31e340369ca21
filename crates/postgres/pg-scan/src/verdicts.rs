//! Which transactions a snapshot sees, in the form in which a storage node looks them up.
//!
//! A node cannot judge a transaction itself: `pg_xact` is in one protection group only, and `pg_subtrans` is in no WAL. The backend
//! therefore sends its verdicts, in tiles that each correspond to one page of `pg_xact`.
//!
//! Invariant: a scan spans less than half of the circle of transaction IDs, so a tile's number is unambiguous across a wraparound.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use units::PAGE_BYTES;
use wire_format::layout;

use crate::config::MISSING_TILES_MAX;
use crate::page::Page;

/// The transaction IDs of one tile (`CLOG_XACTS_PER_PAGE`).
pub const TILE_IDS: u32 = 4 * PAGE_BYTES as u32;

/// `FirstNormalTransactionId`.
pub(crate) const FIRST_NORMAL_ID: u32 = 3;
/// A run is the position of its first ID in two bytes, and a code.
const RUN_BYTES: usize = 3;

/// What a snapshot makes of a transaction's changes. The codes are those of `pg_xact` for committed, aborted and subcommitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It committed before the snapshot.
    Seen = 1,
    /// It was rolled back, or had not committed at the snapshot.
    Unseen = 2,
    /// The backend has to look at each row.
    Ask = 3,
}

/// The part of a snapshot that needs no tile.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Horizon {
    /// The table's `relfrozenxid`. The status of earlier IDs may have been removed.
    pub oldest: u32,
    /// All earlier transactions had ended at the snapshot.
    pub xmin: u32,
    /// This ID and all later ones are unseen.
    pub end: u32,
    /// False for a snapshot that was taken during recovery (`heapgetpage`).
    pub trusts_all_visible: bool,
}

layout! { struct Horizon { oldest, xmin, end, trusts_all_visible } }

/// The verdicts of one request.
pub(crate) struct Verdicts {
    pub(crate) horizon: Horizon,
    tiles: BTreeMap<u32, Bytes>,
    /// The tiles that a row has needed in vain.
    pub(crate) missing: BTreeSet<u32>,
    /// Neighbouring rows often have the same transaction.
    latest: (u32, Option<Verdict>),
}

impl Verdicts {
    pub(crate) fn new(horizon: Horizon, tiles: BTreeMap<u32, Bytes>) -> Verdicts {
        Verdicts {
            horizon,
            tiles,
            missing: BTreeSet::new(),
            latest: (0, Some(Verdict::Unseen)),
        }
    }

    /// `None` if the ID's tile is missing.
    #[inline]
    pub(crate) fn of(&mut self, id: u32) -> Option<Verdict> {
        if self.latest.0 != id {
            self.latest = (id, self.look_up(id));
        }
        self.latest.1
    }

    fn look_up(&mut self, id: u32) -> Option<Verdict> {
        match id {
            // As in `TransactionLogFetch`. A failed speculative insertion has the invalid ID.
            0 => Some(Verdict::Unseen),
            1..FIRST_NORMAL_ID => Some(Verdict::Seen),
            _ if precedes(id, self.horizon.oldest) => Some(Verdict::Ask),
            _ if !precedes(id, self.horizon.end) => Some(Verdict::Unseen),
            _ => {
                let tile = self.tiles.get(&(id / TILE_IDS));
                if tile.is_none() && self.missing.len() < MISSING_TILES_MAX {
                    self.missing.insert(id / TILE_IDS);
                }
                tile.map(|tile| verdict_in(tile, id))
            }
        }
    }
}

/// `TransactionIdPrecedes` for normal IDs.
#[inline]
pub(crate) fn precedes(one: u32, other: u32) -> bool {
    one.wrapping_sub(other).cast_signed() < 0
}

/// The two bits of an ID in its page.
#[inline]
pub(crate) fn code_of(codes: &Page, id: u32) -> u8 {
    codes[(id % TILE_IDS / 4) as usize] >> (id % 4 * 2) & 3
}

pub(crate) fn set_verdict(codes: &mut Page, id: u32, verdict: Verdict) {
    let (byte, shift) = (&mut codes[(id % TILE_IDS / 4) as usize], id % 4 * 2);
    *byte = *byte & !(3 << shift) | (verdict as u8) << shift;
}

/// A tile is the runs of equal codes, or the page itself if that is shorter.
pub(crate) fn encode_tile(codes: &Page) -> Bytes {
    let mut current = code_of(codes, 0);
    let mut runs = vec![0, 0, current];
    for (first, word) in (0..TILE_IDS).step_by(32).zip(codes.as_chunks::<8>().0) {
        if *word == [current * 0x55; 8] {
            continue;
        }
        for id in first..first + 32 {
            if code_of(codes, id) != current {
                current = code_of(codes, id);
                runs.extend_from_slice(&[id as u8, (id >> 8) as u8, current]);
            }
        }
        if PAGE_BYTES <= runs.len() {
            return Bytes::copy_from_slice(codes);
        }
    }
    runs.into()
}

/// A tile is searched in place, because a node builds its scan anew for each request.
fn verdict_in(tile: &[u8], id: u32) -> Verdict {
    let code = match <&Page>::try_from(tile) {
        Ok(codes) => Some(code_of(codes, id)),
        Err(_) => {
            let (runs, _) = tile.as_chunks::<RUN_BYTES>();
            let begun = runs.partition_point(|run| u32::from(u16::from_le_bytes([run[0], run[1]])) <= id % TILE_IDS);
            runs[..begun].last().map(|run| run[2])
        }
    };
    match code {
        Some(1) => Verdict::Seen,
        Some(0 | 2) => Verdict::Unseen,
        _ => Verdict::Ask,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tile_has_every_verdict_in_at_most_one_page() {
        for (run_ids, bytes) in [
            (TILE_IDS, 3),
            (TILE_IDS - 1, 6),
            (32, 3072),
            (13, 7563),
            (12, PAGE_BYTES),
            (1, PAGE_BYTES),
        ] {
            let verdict = |id| [Verdict::Seen, Verdict::Unseen, Verdict::Ask][(id / run_ids % 3) as usize];
            let mut codes = [0; PAGE_BYTES];
            (0..TILE_IDS).for_each(|id| set_verdict(&mut codes, id, verdict(id)));
            let tile = encode_tile(&codes);
            assert_eq!(tile.len(), bytes);
            assert!((0..TILE_IDS).all(|id| verdict_in(&tile, 5 * TILE_IDS + id) == verdict(id)));
        }
    }
}
