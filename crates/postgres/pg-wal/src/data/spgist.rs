//! The records of SP-GiST indexes: `access/spgxlog.h`. Their tuples stand in the main data, and are not aligned.

use super::{Data, Numbers, TooShort, take};
use crate::record::DecodedRecord;
use crate::version::Format;

/// `SGDTSIZE`: no leaf tuple is shorter than a dead one.
pub const DEAD_BYTES: usize = 16;
/// `SGITHDRSZ`.
pub const INNER_HEADER_BYTES: usize = 8;
/// The first word of a leaf tuple has its state in so many bits, and above them its size.
pub const SIZE_SHIFT: u32 = 2;

pub enum SpgistRecord<'a> {
    AddLeaf(AddLeaf<'a>),
    MoveLeafs(MoveLeafs<'a>),
    AddNode(AddNode<'a>),
    SplitTuple(SplitTuple<'a>),
    PickSplit(PickSplit<'a>),
    VacuumLeaf(VacuumLeaf<'a>),
    /// These items leave a root page with leaf tuples.
    VacuumRoot(Numbers<'a>),
    VacuumRedirect(VacuumRedirect<'a>),
    /// It is of a later version.
    Other,
}

impl<'a> SpgistRecord<'a> {
    pub fn decode(record: &DecodedRecord<'a>) -> Result<Self, TooShort> {
        let data = Data(record.data);
        match record.operation() {
            0x10 => AddLeaf::decode(data).map(Self::AddLeaf),
            0x20 => MoveLeafs::decode(data).map(Self::MoveLeafs),
            0x30 => AddNode::decode(data).map(Self::AddNode),
            0x40 => SplitTuple::decode(data).map(Self::SplitTuple),
            0x50 => PickSplit::decode(data).map(Self::PickSplit),
            0x60 => VacuumLeaf::decode(data).map(Self::VacuumLeaf),
            0x70 => Numbers::take(&mut data.rest(12)?, data.u16(0)?).map(Self::VacuumRoot),
            0x80 => VacuumRedirect::decode(data, Format::of(record.header.major)).map(Self::VacuumRedirect),
            _ => Ok(Self::Other),
        }
    }
}

/// `spgxlogAddLeaf`.
pub struct AddLeaf<'a> {
    pub is_new_page: bool,
    pub stores_nulls: bool,
    pub number: u16,
    /// The first of the chain, or none.
    pub head: u16,
    pub parent: Downlink,
    pub tuple: &'a [u8],
}

impl<'a> AddLeaf<'a> {
    fn decode(data: Data<'a>) -> Result<AddLeaf<'a>, TooShort> {
        Ok(AddLeaf {
            is_new_page: data.bool(0)?,
            stores_nulls: data.bool(1)?,
            number: data.u16(2)?,
            head: data.u16(4)?,
            parent: Downlink::decode(data, 6)?,
            tuple: take_leaf(&mut data.rest(10)?)?,
        })
    }
}

/// `spgxlogMoveLeafs`.
pub struct MoveLeafs<'a> {
    pub is_new_page: bool,
    pub stores_nulls: bool,
    pub parent: Downlink,
    pub state: State,
    pub deleted: Numbers<'a>,
    pub inserted: Numbers<'a>,
    /// As many as `inserted`.
    pub leaves: LeafTuples<'a>,
}

impl<'a> MoveLeafs<'a> {
    fn decode(data: Data<'a>) -> Result<MoveLeafs<'a>, TooShort> {
        let moves = usize::from(data.u16(0)?);
        let replaces_dead = data.bool(3)?;
        let mut rest = data.rest(20)?;
        Ok(MoveLeafs {
            is_new_page: data.bool(2)?,
            stores_nulls: data.bool(4)?,
            parent: Downlink::decode(data, 6)?,
            state: State::decode(data, 12)?,
            deleted: Numbers::take(&mut rest, moves)?,
            inserted: Numbers::take(&mut rest, if replaces_dead { 1 } else { moves + 1 })?,
            leaves: LeafTuples(rest),
        })
    }
}

/// `spgxlogAddNode`.
pub struct AddNode<'a> {
    pub number: u16,
    pub new_number: u16,
    pub is_new_page: bool,
    /// The id of the reference to the page with the parent's downlink; another number if there is none to change.
    pub parent_block: u8,
    pub parent: Downlink,
    pub state: State,
    pub tuple: &'a [u8],
}

impl<'a> AddNode<'a> {
    fn decode(data: Data<'a>) -> Result<AddNode<'a>, TooShort> {
        Ok(AddNode {
            number: data.u16(0)?,
            new_number: data.u16(2)?,
            is_new_page: data.bool(4)?,
            parent_block: data.u8(5)?,
            parent: Downlink::decode(data, 6)?,
            state: State::decode(data, 12)?,
            tuple: take_inner(&mut data.rest(20)?)?,
        })
    }
}

/// `spgxlogSplitTuple`.
pub struct SplitTuple<'a> {
    pub prefix_number: u16,
    pub postfix_number: u16,
    pub is_new_page: bool,
    /// Both tuples are on the original page.
    pub is_same_page: bool,
    pub prefix: &'a [u8],
    pub postfix: &'a [u8],
}

impl<'a> SplitTuple<'a> {
    fn decode(data: Data<'a>) -> Result<SplitTuple<'a>, TooShort> {
        let mut rest = data.rest(6)?;
        Ok(SplitTuple {
            prefix_number: data.u16(0)?,
            postfix_number: data.u16(2)?,
            is_new_page: data.bool(4)?,
            is_same_page: data.bool(5)?,
            prefix: take_inner(&mut rest)?,
            postfix: take_inner(&mut rest)?,
        })
    }
}

/// `spgxlogPickSplit`.
pub struct PickSplit<'a> {
    pub is_new_source: bool,
    pub is_new_destination: bool,
    pub is_new_inner: bool,
    pub inner_number: u16,
    pub stores_nulls: bool,
    pub inner_is_parent: bool,
    pub parent: Downlink,
    pub state: State,
    pub deleted: Numbers<'a>,
    inserted: Numbers<'a>,
    /// For each of `inserted` where it goes: zero to the source page, anything else to the destination.
    to_destination: &'a [u8],
    pub inner: &'a [u8],
    leaves: LeafTuples<'a>,
}

impl<'a> PickSplit<'a> {
    fn decode(data: Data<'a>) -> Result<PickSplit<'a>, TooShort> {
        let deletions = usize::from(data.u16(2)?);
        let insertions = usize::from(data.u16(4)?);
        let mut rest = data.rest(28)?;
        let deleted = Numbers::take(&mut rest, deletions)?;
        let inserted = Numbers::take(&mut rest, insertions)?;
        let to_destination = take(&mut rest, insertions)?;
        let inner = take_inner(&mut rest)?;
        Ok(PickSplit {
            is_new_source: data.bool(6)?,
            is_new_destination: data.bool(7)?,
            inner_number: data.u16(8)?,
            is_new_inner: data.bool(10)?,
            stores_nulls: data.bool(11)?,
            inner_is_parent: data.bool(12)?,
            parent: Downlink::decode(data, 14)?,
            state: State::decode(data, 20)?,
            deleted,
            inserted,
            to_destination,
            inner,
            leaves: LeafTuples(rest),
        })
    }

    /// The leaf tuples that go to one of the two leaf pages, with their numbers there.
    pub fn leaves(&self, on_destination: bool) -> impl Iterator<Item = Result<(u16, &'a [u8]), TooShort>> {
        let placed = self.inserted.iter().zip(self.to_destination).zip(self.leaves.iter());
        placed.filter_map(move |((number, to_destination), tuple)| match tuple {
            Ok(tuple) if (*to_destination != 0) == on_destination => Some(Ok((number, tuple))),
            Ok(_) => None,
            Err(short) => Some(Err(short)),
        })
    }
}

/// `spgxlogVacuumLeaf`.
pub struct VacuumLeaf<'a> {
    pub state: State,
    pub to_dead: Numbers<'a>,
    pub to_placeholder: Numbers<'a>,
    /// Each of these changes its place with the one of `moved_to`, and becomes a placeholder.
    pub moved_from: Numbers<'a>,
    pub moved_to: Numbers<'a>,
    /// Each of these leads to the one of `chained_to`.
    pub chained: Numbers<'a>,
    pub chained_to: Numbers<'a>,
}

impl<'a> VacuumLeaf<'a> {
    fn decode(data: Data<'a>) -> Result<VacuumLeaf<'a>, TooShort> {
        let count = |at| data.u16(at).map(usize::from);
        let mut rest = data.rest(16)?;
        let mut take = |count: Result<usize, TooShort>| Numbers::take(&mut rest, count?);
        Ok(VacuumLeaf {
            state: State::decode(data, 8)?,
            to_dead: take(count(0))?,
            to_placeholder: take(count(2))?,
            moved_from: take(count(4))?,
            moved_to: take(count(4))?,
            chained: take(count(6))?,
            chained_to: take(count(6))?,
        })
    }
}

/// `spgxlogVacuumRedirect`.
pub struct VacuumRedirect<'a> {
    /// From here on there are nothing but placeholders, which go. Zero: none go.
    pub first_placeholder: u16,
    pub to_placeholder: Numbers<'a>,
}

impl<'a> VacuumRedirect<'a> {
    fn decode(data: Data<'a>, format: &Format) -> Result<VacuumRedirect<'a>, TooShort> {
        let mut rest = data.rest(format.spgist_redirect_bytes)?;
        Ok(VacuumRedirect {
            first_placeholder: data.u16(2)?,
            to_placeholder: Numbers::take(&mut rest, data.u16(0)?)?,
        })
    }
}

/// Leaf tuples one behind the other, each as long as it says.
#[derive(Clone, Copy)]
pub struct LeafTuples<'a>(&'a [u8]);

impl<'a> LeafTuples<'a> {
    /// Endless: behind the last tuple come errors.
    pub fn iter(&self) -> impl Iterator<Item = Result<&'a [u8], TooShort>> {
        let mut rest = self.0;
        std::iter::repeat_with(move || take_leaf(&mut rest))
    }
}

/// `spgxlogState`: what dead tuples say of their origin.
#[derive(Clone, Copy, Debug)]
pub struct State {
    /// The transaction that leaves redirections behind.
    pub transaction: u32,
    /// The index is being built: no scan can follow a redirection yet, so there are none.
    pub is_build: bool,
}

impl State {
    fn decode(data: Data<'_>, at: usize) -> Result<State, TooShort> {
        Ok(State {
            transaction: data.u32(at)?,
            is_build: data.bool(at + 4)?,
        })
    }
}

/// Where the link to something lies: a node of an inner tuple.
#[derive(Clone, Copy, Debug)]
pub struct Downlink {
    pub number: u16,
    pub node: u16,
}

impl Downlink {
    fn decode(data: Data<'_>, at: usize) -> Result<Downlink, TooShort> {
        Ok(Downlink {
            number: data.u16(at)?,
            node: data.u16(at + 2)?,
        })
    }
}

/// Takes a leaf tuple off `rest`, as long as it says it is.
fn take_leaf<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], TooShort> {
    match (Data(rest).u32(0)? >> SIZE_SHIFT) as usize {
        ..DEAD_BYTES => Err(TooShort),
        bytes => take(rest, bytes),
    }
}

/// The same of an inner tuple.
fn take_inner<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], TooShort> {
    match usize::from(Data(rest).u16(4)?) {
        ..INNER_HEADER_BYTES => Err(TooShort),
        bytes => take(rest, bytes),
    }
}
