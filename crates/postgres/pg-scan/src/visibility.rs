//! Which rows of a page a snapshot sees, according to verdicts (PostgreSQL 15, `HeapTupleSatisfiesMVCC`).
//!
//! Invariant: no rule needs what redo does not reproduce. Hint bits are believed where a page image has brought them along.

use crate::outcome::HandBack;
use crate::page::HeapPage;
use crate::verdicts::{Verdict, Verdicts, precedes};

const XMAX_KEY_SHARE_LOCK: u16 = 0x0010;
const XMAX_EXCLUSIVE_LOCK: u16 = 0x0040;
const XMAX_LOCK_ONLY: u16 = 0x0080;
const XMIN_COMMITTED: u16 = 0x0100;
const XMIN_INVALID: u16 = 0x0200;
const XMIN_FROZEN: u16 = XMIN_COMMITTED | XMIN_INVALID;
const XMAX_INVALID: u16 = 0x0800;
const XMAX_IS_MULTI: u16 = 0x1000;
const MOVED: u16 = 0xC000;

/// Collects the offset numbers of the visible rows. The result is `None` if a tile is missing.
pub(crate) fn visible_items<'a>(
    page: HeapPage<'_>,
    verdicts: &mut Verdicts,
    items: &'a mut Vec<u16>,
) -> Result<Option<&'a [u16]>, HandBack> {
    items.clear();
    let mut is_complete = true;
    for item in page.items() {
        let Some(tuple) = page.tuple(item)? else { continue };
        match row_verdict(tuple.infomask(), tuple.xmin(), tuple.xmax(), verdicts) {
            Some(Verdict::Seen) => items.push(item),
            Some(Verdict::Unseen) => {}
            Some(Verdict::Ask) => return Err(HandBack::Visibility),
            // The other rows may name further tiles.
            None => is_complete = false,
        }
    }
    Ok(is_complete.then_some(items))
}

#[inline]
fn row_verdict(infomask: u16, xmin: u32, xmax: u32, verdicts: &mut Verdicts) -> Option<Verdict> {
    let insertion = match infomask & XMIN_FROZEN {
        _ if infomask & MOVED != 0 => Verdict::Ask,
        XMIN_FROZEN => Verdict::Seen,
        XMIN_INVALID => Verdict::Unseen,
        XMIN_COMMITTED if precedes(xmin, verdicts.horizon.xmin) => Verdict::Seen,
        _ => verdicts.of(xmin)?,
    };
    // `HEAP_XMAX_IS_LOCKED_ONLY`
    let is_only_locked = infomask & XMAX_LOCK_ONLY != 0
        || infomask & (XMAX_IS_MULTI | XMAX_EXCLUSIVE_LOCK | XMAX_KEY_SHARE_LOCK) == XMAX_EXCLUSIVE_LOCK;
    if insertion != Verdict::Seen || infomask & XMAX_INVALID != 0 || is_only_locked {
        return Some(insertion);
    }
    if infomask & XMAX_IS_MULTI != 0 {
        return Some(Verdict::Ask);
    }
    Some(match verdicts.of(xmax)? {
        Verdict::Seen => Verdict::Unseen,
        Verdict::Unseen => Verdict::Seen,
        Verdict::Ask => Verdict::Ask,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::Verdict::{Ask, Seen, Unseen};
    use crate::verdicts::{Horizon, TILE_IDS, encode_tile, set_verdict};

    #[test]
    fn rows_follow_the_rules_of_mvcc() {
        let (ancient, seen, unseen, own, without_tile, future) = (5, 20, 21, 22, TILE_IDS, 2 * TILE_IDS);
        let mut codes = [0; units::PAGE_BYTES];
        set_verdict(&mut codes, seen, Seen);
        set_verdict(&mut codes, own, Ask);
        let horizon = Horizon {
            oldest: 10,
            xmin: unseen,
            end: future,
            trusts_all_visible: true,
        };
        let mut verdicts = Verdicts::new(horizon, [(0, encode_tile(&codes))].into());
        for (infomask, xmin, xmax, expected) in [
            (XMAX_INVALID, seen, seen, Some(Seen)),
            (XMAX_INVALID, unseen, 0, Some(Unseen)),
            (XMAX_INVALID, own, 0, Some(Ask)),
            (XMAX_INVALID, ancient, 0, Some(Ask)),
            (0, 0, 0, Some(Unseen)),
            (0, 2, 0, Some(Seen)),
            (XMIN_FROZEN, future, 0, Some(Seen)),
            (XMIN_FROZEN, future, seen, Some(Unseen)),
            (XMIN_INVALID, ancient, 0, Some(Unseen)),
            (XMIN_COMMITTED, ancient, 0, Some(Seen)),
            (XMIN_COMMITTED, unseen, 0, Some(Unseen)),
            (0, seen, future, Some(Seen)),
            (0, seen, own, Some(Ask)),
            (0, seen, without_tile, None),
            (XMAX_EXCLUSIVE_LOCK, seen, seen, Some(Seen)),
            (XMAX_IS_MULTI | XMAX_LOCK_ONLY, seen, seen, Some(Seen)),
            (XMAX_IS_MULTI | XMAX_EXCLUSIVE_LOCK, seen, unseen, Some(Ask)),
            (XMAX_IS_MULTI, unseen, seen, Some(Unseen)),
            (0x4000, seen, 0, Some(Ask)),
        ] {
            assert_eq!(
                row_verdict(infomask, xmin, xmax, &mut verdicts),
                expected,
                "{infomask:#x}, {xmin}, {xmax}"
            );
        }
        assert_eq!(verdicts.missing, [1].into());
    }
}
