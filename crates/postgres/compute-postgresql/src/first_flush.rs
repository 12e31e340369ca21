//! What every writer epoch begins with: a shutdown checkpoint behind the end of the log. To a reader it says that no transaction runs any
//! more.

use compute::system::now_us;
use compute::{Ended, broken};
use pg_datadir::LastRecord;
use pg_wal::{DecodedRecord, Marks};
use volume::{FlushParts, RecoveredVolume, Share};
use wire_format::Item;

use crate::first_start::next_oid;

/// The marks with which a writer continues at the end that was opened.
pub(crate) fn marks_of(opened: &RecoveredVolume) -> Result<Marks, Ended> {
    let mut marks = Marks::decode(&opened.marks).map_err(|error| broken("the marks at the end of the log", &error))?;
    if marks.end != opened.branch {
        let why = format!(
            "the log ends at {}, but its marks are as of {}",
            opened.branch, marks.end
        );
        return Err(Ended::Unusable(why));
    }
    marks.state.next_oid = next_oid(marks.state.next_oid, opened.descriptor.first_start);
    Ok(marks)
}

/// The checkpoint goes to the volume like any log record. `marks` go on over it.
pub(crate) fn checkpoint_flush(record: &LastRecord, marks: &mut Marks) -> Result<FlushParts, Ended> {
    let unreadable = |error: &dyn std::fmt::Display| broken("the shutdown checkpoint", error);
    let decoded = DecodedRecord::decode(&record.bytes).map_err(|error| unreadable(&error))?;
    let advanced = marks.advance(&decoded, record.start, record.end);
    advanced.map_err(|error| unreadable(&error))?;
    let mut encoded = Vec::new();
    marks.encode(&mut encoded);
    let (end, bytes) = (record.end, record.bytes.clone().into());
    Ok(FlushParts {
        end,
        boundary: end,
        lead: Share::of(vec![Item::Record { end, bytes }]),
        marks: encoded.into(),
        written_at_us: now_us().unsigned_abs(),
        ..FlushParts::default()
    })
}
