//! The result columns of a prepared statement that another major version has saved, as an array of its `FormData_pg_attribute`.

use std::mem::offset_of;

use pg_version::Major;

use crate::binding::pg_sys::FormData_pg_attribute;

const NAME_AT: usize = 4;
const TYPE_AT: usize = 68;

/// What PostgreSQL needs to describe a column again.
pub struct Column<'a> {
    /// It is padded with zeros.
    pub name: &'a [u8],
    pub type_id: u32,
    pub modifier: i32,
    pub collation: u32,
}

/// The offsets of `atttypmod` and of `attcollation`, which is the last field.
const fn offsets(major: Major) -> (usize, usize) {
    match major {
        Major::V15 => (88, 108),
        Major::V16 => (80, 104),
        Major::V17 => (80, 100),
        Major::V18 => (76, 96),
    }
}

const _: () = {
    let (modifier_at, collation_at) = offsets(super::current::MAJOR);
    assert!(offset_of!(FormData_pg_attribute, attname) == NAME_AT);
    assert!(offset_of!(FormData_pg_attribute, atttypid) == TYPE_AT);
    assert!(offset_of!(FormData_pg_attribute, atttypmod) == modifier_at);
    assert!(offset_of!(FormData_pg_attribute, attcollation) == collation_at);
    assert!(size_of::<FormData_pg_attribute>() == collation_at + size_of::<u32>());
};

/// Reads the columns that this version has saved.
pub fn read(major: Major, columns: &[u8]) -> impl ExactSizeIterator<Item = Column<'_>> {
    let (modifier_at, collation_at) = offsets(major);
    columns
        .chunks_exact(collation_at + size_of::<u32>())
        .map(move |column| {
            let word = |at: usize| u32::from_ne_bytes(column[at..].as_chunks().0[0]);
            Column {
                name: &column[NAME_AT..TYPE_AT],
                type_id: word(TYPE_AT),
                modifier: word(modifier_at).cast_signed(),
                collation: word(collation_at),
            }
        })
}
