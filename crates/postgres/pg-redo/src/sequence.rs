//! Sequences. Follows `seq_redo` in `commands/sequence.c`.

use pg_wal::DecodedRecord;
use pg_wal::data::other::sequence_row;
use units::Lsn;

use crate::bufpage::PageMut;
use crate::fault::Applied;

/// `SEQ_MAGIC`.
const MAGIC: u32 = 0x1717;

/// The page is made anew around the tuple.
pub(crate) fn redo(record: &DecodedRecord<'_>, end: Lsn, page: &mut PageMut<'_>) -> Applied {
    let tuple = sequence_row(record)?;
    page.init(4);
    let special = page.special();
    page.set_u32(special, MAGIC);
    page.add_item(tuple, 1, false)?;
    page.set_lsn(end);
    Ok(())
}
