//! How a backend turns its snapshot and `pg_xact` into tiles of verdicts.
//!
//! Invariant: a tile is right whenever it is computed. A transaction that the snapshot sees had its final status before the snapshot,
//! and the snapshot itself excludes those that commit later. The backend's later writes have command IDs that it does not see.

use bytes::Bytes;
use units::PAGE_BYTES;

use crate::page::Page;
use crate::verdicts::{FIRST_NORMAL_ID, Horizon, TILE_IDS, Verdict, code_of, encode_tile, precedes, set_verdict};

/// The status codes of `clog.h`.
const IN_PROGRESS: u8 = 0;
const COMMITTED: u8 = 1;
/// The tiles in the circle of transaction IDs.
pub(crate) const TILES_COUNT: u32 = u32::MAX / TILE_IDS + 1;

/// What only the server knows about transactions.
pub trait Transactions {
    /// The current contents of this page of `pg_xact`, unless it cannot be read.
    fn status_page(&self, number: u32) -> Option<Page>;

    /// `XidInMVCCSnapshot`. It is called only for committed IDs from xmin on, and only if the snapshot has overflowed.
    fn was_running(&self, id: u32) -> bool;

    /// `TransactionIdIsCurrentTransactionId`.
    fn is_own(&self, id: u32) -> bool;
}

/// An MVCC snapshot, for one table.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Its end is `xmax`, or lies after all IDs of the backend's own transaction.
    pub horizon: Horizon,
    /// No transaction from this one on had ended at the snapshot.
    pub xmax: u32,
    /// The earlier transactions and subtransactions that were running.
    pub running: Vec<u32>,
    /// Whether that list lacks subtransactions.
    pub has_overflowed: bool,
    /// The ID of the backend's own transaction, if it has one.
    pub own: Option<u32>,
}

impl Snapshot {
    /// Whether a row of the table may need this tile.
    pub(crate) fn has_tile(&self, number: u32) -> bool {
        number < TILES_COUNT && 0 < ids_in(number, self.horizon.oldest, self.horizon.end).len()
    }

    /// How often the tile looks into `pg_subtrans` at most, which is the only slow step.
    pub(crate) fn lookups_count(&self, number: u32) -> usize {
        if self.has_overflowed {
            ids_in(number, self.horizon.xmin, self.xmax).len()
        } else {
            0
        }
    }

    pub(crate) fn tile(&self, number: u32, transactions: &impl Transactions) -> Bytes {
        let Some(mut codes) = transactions.status_page(number) else {
            return encode_tile(&[Verdict::Ask as u8 * 0x55; PAGE_BYTES]);
        };
        let running = self.running.iter().copied().filter(|id| id / TILE_IDS == number);
        for id in running.chain(ids_in(number, self.xmax, self.horizon.end)) {
            if code_of(&codes, id) != IN_PROGRESS {
                set_verdict(&mut codes, id, Verdict::Unseen);
            }
        }
        if self.has_overflowed {
            for id in ids_in(number, self.horizon.xmin, self.xmax) {
                if code_of(&codes, id) == COMMITTED && transactions.was_running(id) {
                    set_verdict(&mut codes, id, Verdict::Unseen);
                }
            }
        }
        // Redo does not reproduce command IDs.
        for id in ids_in(number, self.own.unwrap_or(self.horizon.end), self.horizon.end) {
            if code_of(&codes, id) == IN_PROGRESS && transactions.is_own(id) {
                set_verdict(&mut codes, id, Verdict::Ask);
            }
        }
        encode_tile(&codes)
    }
}

/// The normal IDs of a tile that lie from `start` up to `end` on the circle.
fn ids_in(number: u32, start: u32, end: u32) -> impl ExactSizeIterator<Item = u32> {
    let first = number * TILE_IDS;
    let from = i64::from(start.wrapping_sub(first).cast_signed());
    let count = if precedes(start, end) {
        end.wrapping_sub(start)
    } else {
        0
    };
    let clamp = |position: i64| position.clamp(FIRST_NORMAL_ID.saturating_sub(first).into(), TILE_IDS.into()) as u32;
    (clamp(from)..clamp(from + i64::from(count))).map(move |position| first + position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::Verdicts;

    /// Transactions by their distance from the table's oldest ID, as they stand long after the snapshot.
    struct History(u32);

    const XMIN: u32 = 70_000;
    const LISTED: [u32; 2] = [XMIN, 70_011];
    const UNLISTED_SUBTRANSACTION: u32 = 70_022;
    const XMAX: u32 = 70_100;
    const OWN: [u32; 2] = [70_050, 70_150];
    const END: u32 = 70_200;

    fn status(distance: u32) -> u8 {
        match distance % 17 {
            _ if OWN.contains(&distance) => IN_PROGRESS,
            1 => IN_PROGRESS,
            2 => Verdict::Unseen as u8,
            _ => COMMITTED,
        }
    }

    impl Transactions for History {
        fn status_page(&self, number: u32) -> Option<Page> {
            let code = |position: usize| status((number * TILE_IDS + position as u32).wrapping_sub(self.0));
            Some(std::array::from_fn(|at| {
                (0..4).map(|id| code(4 * at + id) << (2 * id)).sum()
            }))
        }

        fn was_running(&self, id: u32) -> bool {
            assert!(FIRST_NORMAL_ID <= id && (XMIN..XMAX).contains(&id.wrapping_sub(self.0)));
            id.wrapping_sub(self.0) == UNLISTED_SUBTRANSACTION
        }

        fn is_own(&self, id: u32) -> bool {
            OWN.contains(&id.wrapping_sub(self.0))
        }
    }

    #[test]
    fn verdicts_are_the_same_wherever_the_ids_wrap_around() {
        let wrapping = [5, 40_000, 70_030, 70_120, 70_210].map(u32::wrapping_neg);
        for oldest in [700, TILE_IDS, (1 << 31) - 70_060].into_iter().chain(wrapping) {
            let id = |distance| oldest.wrapping_add(distance);
            let snapshot = Snapshot {
                horizon: Horizon {
                    oldest,
                    xmin: id(XMIN),
                    end: id(END),
                    trusts_all_visible: true,
                },
                xmax: id(XMAX),
                running: LISTED.map(id).into(),
                has_overflowed: true,
                own: Some(id(OWN[0])),
            };
            let numbers = Vec::from_iter((0..=TILES_COUNT).filter(|number| snapshot.has_tile(*number)));
            assert!(numbers.len() <= 4);
            let tiles = numbers
                .into_iter()
                .map(|number| (number, snapshot.tile(number, &History(oldest))));
            let mut verdicts = Verdicts::new(snapshot.horizon, tiles.collect());
            assert_eq!(verdicts.of(oldest - 1), Some(Verdict::Ask));
            for distance in (0..2 * END).filter(|distance| FIRST_NORMAL_ID <= id(*distance)) {
                let expected = match distance {
                    _ if OWN.contains(&distance) => Verdict::Ask,
                    UNLISTED_SUBTRANSACTION | XMAX.. => Verdict::Unseen,
                    _ if LISTED.contains(&distance) || status(distance) != COMMITTED => Verdict::Unseen,
                    _ => Verdict::Seen,
                };
                assert_eq!(verdicts.of(id(distance)), Some(expected), "{oldest} + {distance}");
            }
        }
    }
}
