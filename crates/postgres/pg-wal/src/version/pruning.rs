//! The heap records that prune, vacuum and freeze a page, in one form for all versions.
//!
//! PostgreSQL 15 and 16 have a record for each of the three. From 17 on, one format does any combination of them.

use pg_version::Major::{self, V15, V16, V17, V18};

use crate::unaligned::{Data, Numbers, TooShort, take, take_u16};

/// `XLHP_*`. The lowest bit has no meaning.
const UNKNOWN_FLAGS: u8 = 1 << 0;
const CLEANUP_LOCK: u8 = 1 << 2;
pub(super) const HAS_HORIZON: u8 = 1 << 3;
const HAS_PLANS: u8 = 1 << 4;
const HAS_REDIRECTED: u8 = 1 << 5;
const HAS_DEAD: u8 = 1 << 6;
const HAS_UNUSED: u8 = 1 << 7;
/// The size of `xl_heap_freeze_tuple`, `xl_heap_freeze_plan` and `xlhp_freeze_plan`.
const PLAN_BYTES: usize = 12;

/// What follows the change of line pointers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compaction {
    /// The record only freezes rows.
    #[default]
    None,
    /// `PageTruncateLinePointerArray`.
    Pointers,
    /// `PageRepairFragmentation`.
    Rows,
}

/// What one of these records does to its page.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pruning<'a> {
    /// Pairs of a line pointer and its target.
    pub redirected: Numbers<'a>,
    /// The line pointers that become dead.
    pub dead: Numbers<'a>,
    /// The line pointers that become unused.
    pub unused: Numbers<'a>,
    /// See [`Compaction`].
    pub compaction: Compaction,
    plans: &'a [u8],
    /// In PostgreSQL 15 each plan names its one row. Later, the rows of all plans follow at the end.
    plans_name_rows: bool,
    rest: &'a [u8],
}

/// The new header of some rows.
#[derive(Clone, Copy, Debug)]
pub struct FreezePlan<'a> {
    /// Their line pointers.
    pub rows: Numbers<'a>,
    /// `t_xmax`.
    pub xmax: u32,
    /// `t_infomask2`.
    pub infomask2: u16,
    /// `t_infomask`.
    pub infomask: u16,
    /// [`FreezePlan::FREEZES_XVAC`] and [`FreezePlan::CLEARS_XVAC`].
    pub flags: u8,
}

impl FreezePlan<'_> {
    /// `XLH_FREEZE_XVAC`.
    pub const FREEZES_XVAC: u8 = 0x02;
    /// `XLH_INVALID_XVAC`.
    pub const CLEARS_XVAC: u8 = 0x04;
}

impl<'a> Pruning<'a> {
    /// Whether the main data has the length and only the flags that this version writes.
    pub fn is_known(major: Major, operation: u8, main: &[u8]) -> bool {
        match (major, operation, main.len()) {
            (V15, 0x10, 8) | (V16, 0x10, 9) | (V15 | V16, 0x20, 2) | (V15, 0x30, 6) | (V16, 0x30, 7) => true,
            (V17 | V18, _, 2) => main[1] & (UNKNOWN_FLAGS | HAS_HORIZON) == 0,
            (V17 | V18, _, 6) => main[1] & (UNKNOWN_FLAGS | HAS_HORIZON) == HAS_HORIZON,
            _ => false,
        }
    }

    /// Reads a record's main data and the data of its block.
    #[inline]
    pub fn decode(major: Major, operation: u8, main: &[u8], block: &'a [u8]) -> Result<Pruning<'a>, TooShort> {
        let (main, mut rest, mut pruning) = (Data(main), block, Pruning::default());
        match (major, operation) {
            (V17 | V18, _) => return Pruning::combined(main.u8(1)?, block),
            (V15 | V16, 0x10) => {
                pruning.redirected = Numbers::take(&mut rest, 2 * usize::from(main.u16(4)?))?;
                pruning.dead = Numbers::take(&mut rest, main.u16(6)?)?;
                let unused_count = rest.len() / 2;
                pruning.unused = Numbers::take(&mut rest, unused_count)?;
                pruning.compaction = Compaction::Rows;
            }
            (V15 | V16, 0x20) => {
                pruning.unused = Numbers::take(&mut rest, main.u16(0)?)?;
                pruning.compaction = Compaction::Pointers;
            }
            (V15 | V16, _) => {
                pruning.plans = take(&mut rest, PLAN_BYTES * usize::from(main.u16(4)?))?;
                pruning.plans_name_rows = major == V15;
            }
        }
        Ok(Pruning { rest, ..pruning })
    }

    /// PostgreSQL 17, `heap_xlog_deserialize_prune_and_freeze`.
    fn combined(flags: u8, mut rest: &'a [u8]) -> Result<Pruning<'a>, TooShort> {
        let mut list = |flag: u8, padding_bytes: usize, item_bytes: usize| -> Result<&'a [u8], TooShort> {
            if flags & flag == 0 {
                return Ok(&[]);
            }
            let count = usize::from(take_u16(&mut rest)?);
            take(&mut rest, padding_bytes)?;
            take(&mut rest, count * item_bytes)
        };
        Ok(Pruning {
            plans: list(HAS_PLANS, 2, PLAN_BYTES)?,
            redirected: Numbers::all(list(HAS_REDIRECTED, 0, 4)?),
            dead: Numbers::all(list(HAS_DEAD, 0, 2)?),
            unused: Numbers::all(list(HAS_UNUSED, 0, 2)?),
            compaction: match (flags & (HAS_REDIRECTED | HAS_DEAD | HAS_UNUSED), flags & CLEANUP_LOCK) {
                (0, _) => Compaction::None,
                (_, 0) => Compaction::Pointers,
                _ => Compaction::Rows,
            },
            plans_name_rows: false,
            rest,
        })
    }

    /// Takes the next plan, if there is one.
    #[inline]
    pub fn next_plan(&mut self) -> Result<Option<FreezePlan<'a>>, TooShort> {
        if self.plans.is_empty() {
            return Ok(None);
        }
        let plan = Data(take(&mut self.plans, PLAN_BYTES)?);
        let (rows, masks_at) = match self.plans_name_rows {
            true => (Numbers::all(plan.array::<2>(4)?), 6),
            false => (Numbers::take(&mut self.rest, plan.u16(10)?)?, 4),
        };
        Ok(Some(FreezePlan {
            rows,
            xmax: plan.u32(0)?,
            infomask2: plan.u16(masks_at)?,
            infomask: plan.u16(masks_at + 2)?,
            flags: plan.u8(masks_at + 4)?,
        }))
    }

    /// The block's data that has not been read. Nothing is left after the last plan.
    pub fn unread(&self) -> &'a [u8] {
        self.rest
    }
}
