//! Generic page changes. Follows `generic_redo` in `access/transam/generic_xlog.c`.

use pg_wal::BlockReference;
use pg_wal::data::other::Overwrite;
use units::Lsn;

use crate::bufpage::PageMut;
use crate::fault::{Applied, Fault};

/// Bytes to overwrite, piece by piece; then the hole, of which the record says nothing, becomes zeros.
pub(crate) fn redo(block: &BlockReference<'_>, end: Lsn, page: &mut PageMut<'_>) -> Applied {
    let mut rest = block.data;
    while !rest.is_empty() {
        let Overwrite { offset, bytes } = Overwrite::take(&mut rest)?;
        let target = page.bytes_mut().get_mut(offset..offset + bytes.len());
        target
            .ok_or(Fault::Mismatch("a change leads outside the page"))?
            .copy_from_slice(bytes);
    }
    let (lower, upper) = (page.lower(), page.upper());
    let hole = page.bytes_mut().get_mut(lower..upper);
    hole.ok_or(Fault::Mismatch("the page's header is no page header"))?
        .fill(0);
    page.set_lsn(end);
    Ok(())
}
