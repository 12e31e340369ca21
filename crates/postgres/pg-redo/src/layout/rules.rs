//! The terms in which the layout of a record is described.

use pg_wal::data::btree::take_deleted_places;
use pg_wal::data::gist::SplitPage;
use pg_wal::data::heap::NewRow;
use pg_wal::data::other::Overwrite;
use pg_wal::data::{Numbers, TooShort};
use pg_wal::version::{FreezePlan, Pruning};
use pg_wal::{BlockReference, DecodedRecord};

use crate::fault::{Fault, u32_at};
use crate::gindatapage::are_actions;
use crate::itup::{Spacing, index_tuples};

/// How a record differs from the known records of its kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Deviation {
    /// The length of its main data, and the expected one.
    #[error("has {0} bytes of main data instead of {1}")]
    MainLength(usize, usize),
    /// Its main data cannot be read, or says something that is unknown.
    #[error("has main data of an unknown form")]
    MainData,
    /// These bits have no known meaning.
    #[error("has the unknown flags {0:#04x}")]
    Flags(u32),
    /// The ID of a reference that has no known purpose.
    #[error("has the unexpected block reference {0}")]
    UnexpectedBlock(u8),
    /// The ID of a reference that redo needs.
    #[error("lacks block reference {0}")]
    MissingBlock(u8),
    /// The ID of a reference whose data, image or initialization differs.
    #[error("has contents of an unknown form for block reference {0}")]
    BlockContents(u8),
}

impl From<TooShort> for Deviation {
    fn from(_: TooShort) -> Deviation {
        Deviation::MainData
    }
}

pub(super) type Checked = Result<(), Deviation>;

/// What a block reference carries, unless an image of the page replaces it.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Bytes(usize),
    BytesMin(usize),
    /// There is always an image.
    Image,
    /// Any number of line pointer numbers.
    Numbers,
    /// Index tuples from this offset on, and their number if the record states it.
    Tuples(usize, Option<usize>, Spacing),
    /// A count, and that many index tuples.
    CountedTuples,
    HeapRows(u16),
    Pruning,
    BtreeDeletion {
        deleted: u16,
        updated: u16,
    },
    GinActions,
    Overwrites,
}

/// What is known of the block reference with one ID.
#[derive(Clone, Copy)]
pub(super) struct Rule {
    is_allowed: bool,
    is_required: bool,
    will_init: bool,
    content: Content,
}

/// A required reference without data to a page that exists.
pub(super) const PAGE: Rule = Rule {
    is_allowed: true,
    is_required: true,
    will_init: false,
    content: Content::Bytes(0),
};
/// The same for a page that the record initializes.
pub(super) const NEW: Rule = PAGE.new_if(true);
pub(super) const IMAGE: Rule = PAGE.with(Content::Image);

impl Rule {
    pub(super) const fn with(self, content: Content) -> Rule {
        Rule { content, ..self }
    }

    pub(super) const fn new_if(self, will_init: bool) -> Rule {
        Rule { will_init, ..self }
    }

    pub(super) const fn optional(self) -> Rule {
        self.required_if(false)
    }

    pub(super) const fn required_if(self, is_required: bool) -> Rule {
        Rule { is_required, ..self }
    }

    /// Otherwise there must be no such reference.
    pub(super) const fn only_if(self, is_allowed: bool) -> Rule {
        Rule {
            is_allowed,
            is_required: self.is_required && is_allowed,
            ..self
        }
    }
}

/// Checks the length of the main data, and the references by the rule at the index of their ID.
pub(super) fn shape(record: &DecodedRecord<'_>, bytes: usize, rules: &[Rule]) -> Checked {
    main_bytes(record, bytes)?;
    blocks(record, rules)
}

pub(super) fn main_bytes(record: &DecodedRecord<'_>, bytes: usize) -> Checked {
    require(
        record.data.len() == bytes,
        Deviation::MainLength(record.data.len(), bytes),
    )
}

pub(super) fn main_bytes_min(record: &DecodedRecord<'_>, bytes: usize) -> Checked {
    main_bytes(record, bytes.max(record.data.len()))
}

pub(super) fn blocks(record: &DecodedRecord<'_>, rules: &[Rule]) -> Checked {
    blocks_by_id(record, rules.len() as u8, |id| {
        rules.get(usize::from(id)).copied().unwrap_or(PAGE.only_if(false))
    })
}

/// No reference from `ids_count` on is required.
pub(super) fn blocks_by_id(record: &DecodedRecord<'_>, ids_count: u8, rule_of: impl Fn(u8) -> Rule) -> Checked {
    let may_lack = |id| require(!rule_of(id).is_required, Deviation::MissingBlock(id));
    let mut next = 0;
    for block in record.blocks() {
        (next..block.id).try_for_each(may_lack)?;
        let rule = rule_of(block.id);
        require(rule.is_allowed, Deviation::UnexpectedBlock(block.id))?;
        let is_known = block.image.is_some_and(|image| image.apply)
            || (block.will_init == rule.will_init && has_content(record, &block, rule.content) == Ok(true));
        require(is_known, Deviation::BlockContents(block.id))?;
        next = block.id + 1;
    }
    (next..ids_count).try_for_each(may_lack)
}

pub(super) fn flags<T: Into<u32>>(found: T, known: T) -> Checked {
    let unknown = found.into() & !known.into();
    require(unknown == 0, Deviation::Flags(unknown))
}

/// Checks the byte of flags at this offset of the main data, and returns it.
pub(super) fn flags_at(record: &DecodedRecord<'_>, at: usize, known: u8) -> Result<u8, Deviation> {
    let found = *record.data.get(at).ok_or(TooShort)?;
    flags(found, known).map(|()| found)
}

/// The 32-bit number at this offset of the main data.
pub(super) fn number_at(record: &DecodedRecord<'_>, at: usize) -> Result<usize, Deviation> {
    Ok(u32_at(record.data, at).or(Err(TooShort))? as usize)
}

pub(super) fn require(holds: bool, otherwise: Deviation) -> Checked {
    if holds { Ok(()) } else { Err(otherwise) }
}

/// Reads the data with the functions that redo uses, which must leave nothing unread.
fn has_content(record: &DecodedRecord<'_>, block: &BlockReference<'_>, content: Content) -> Result<bool, Fault> {
    let tuples_count =
        |bytes, spacing| index_tuples(bytes, spacing).try_fold(0, |count: usize, tuple| tuple.map(|_| count + 1));
    let mut rest = block.data;
    Ok(match content {
        Content::Bytes(bytes) => rest.len() == bytes,
        Content::BytesMin(bytes) => bytes <= rest.len(),
        Content::Image => false,
        Content::Numbers => rest.len().is_multiple_of(2),
        Content::Tuples(at, count, spacing) => {
            let found = tuples_count(rest.get(at..).ok_or(TooShort)?, spacing)?;
            count.is_none_or(|count| count == found)
        }
        Content::CountedTuples => {
            let page = SplitPage::decode(rest)?;
            tuples_count(page.tuples, Spacing::Exact)? == page.count as usize
        }
        Content::HeapRows(count) => {
            (0..count).try_for_each(|_| NewRow::take(&mut rest).map(|_| ()))?;
            rest.is_empty()
        }
        Content::Pruning => {
            let mut pruning = Pruning::decode(record.header.major, record.operation(), record.data, rest)?;
            let mut flags = 0;
            while let Some(plan) = pruning.next_plan()? {
                flags |= plan.flags;
            }
            flags & !(FreezePlan::FREEZES_XVAC | FreezePlan::CLEARS_XVAC) == 0 && pruning.unread().is_empty()
        }
        Content::BtreeDeletion { deleted, updated } => {
            Numbers::take(&mut rest, usize::from(deleted) + usize::from(updated))?;
            (0..updated).try_for_each(|_| take_deleted_places(&mut rest).map(|_| ()))?;
            rest.is_empty()
        }
        Content::GinActions => are_actions(rest)?,
        Content::Overwrites => {
            while !rest.is_empty() {
                Overwrite::take(&mut rest)?;
            }
            true
        }
    })
}
