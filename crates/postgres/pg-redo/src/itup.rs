//! Index tuples as records carry them. Follows `access/itup.h`.

use crate::bufpage::aligned;
use crate::fault::{Fault, slice_at, u16_at};

/// `sizeof(IndexTupleData)`: a tuple id and `t_info`.
const HEADER_BYTES: usize = 8;
const INFO_AT: usize = 6;
/// `INDEX_SIZE_MASK`.
const SIZE_MASK: u16 = 0x1FFF;

/// How tuples lie one behind the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Spacing {
    /// Each as long as it says.
    Exact,
    /// Each as long as it says, and as much more as aligns the next one; the padding belongs to the item.
    Aligned,
}

/// The index tuples that `bytes` is made of. After an error there is nothing more.
pub(crate) fn index_tuples(bytes: &[u8], spacing: Spacing) -> impl Iterator<Item = Result<&[u8], Fault>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let tuple = first_tuple(rest, spacing);
        rest = tuple.map_or(&[], |tuple| &rest[tuple.len()..]);
        Some(tuple)
    })
}

fn first_tuple(bytes: &[u8], spacing: Spacing) -> Result<&[u8], Fault> {
    const SHORT: Fault = Fault::Mismatch("an index tuple is shorter than it says");
    let info = u16_at(bytes, INFO_AT).map_err(|_| SHORT)?;
    let said = usize::from(info & SIZE_MASK);
    if said < HEADER_BYTES {
        return Err(SHORT);
    }
    let size = match spacing {
        Spacing::Exact => said,
        Spacing::Aligned => aligned(said),
    };
    slice_at(bytes, 0, size).map_err(|_| SHORT)
}
