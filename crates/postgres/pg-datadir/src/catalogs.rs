//! Finds the files of the system catalogs without a server, from the relation maps and the pages of `pg_class`.

/// `FirstNormalObjectId`: everything below it was made by `initdb`.
pub const FIRST_NORMAL_OID: u32 = 16_384;
/// The OID of `pg_class`.
pub const PG_CLASS: u32 = 1259;
/// The OIDs of `pg_largeobject` and its index, which hold user data.
pub const LARGE_OBJECTS: [u32; 2] = [2613, 2683];

/// Where a row of `pg_class` has `relfilenode`, in all majors.
const FILE_AT: usize = 88;
/// The same for `relam`.
const ACCESS_METHOD_AT: usize = 84;
const PAGE_HEADER_BYTES: usize = 24;
/// Where a tuple has `t_hoff`.
const TUPLE_HEADER_BYTES_AT: usize = 22;
const LINE_POINTER_NORMAL: u32 = 1;

/// A relation and its file number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Class {
    /// Its OID.
    pub oid: u32,
    /// Its file number. In `pg_class` it is zero if a relation map has it, or if there is no file.
    pub file: u32,
}

/// The entries of a `pg_filenode.map` (`RelMapFile` in `relmapper.c`).
pub fn mapped_files(map: &[u8]) -> impl Iterator<Item = Class> {
    let entry = |index: usize| {
        Some(Class {
            oid: word(map, 8 + 8 * index)?,
            file: word(map, 12 + 8 * index)?,
        })
    };
    (0..word(map, 4).unwrap_or(0) as usize).map_while(entry)
}

/// All row versions on a page of `pg_class`, whether they are visible or not.
pub fn classes(page: &[u8]) -> impl Iterator<Item = Class> {
    rows(page).filter_map(|row| {
        Some(Class {
            oid: word(row, 0)?,
            file: word(row, FILE_AT)?,
        })
    })
}

/// The file numbers of the sequences among them. Only a sequence has a file and no access method.
pub fn sequence_files(page: &[u8]) -> impl Iterator<Item = u32> {
    rows(page).filter_map(|row| word(row, FILE_AT).filter(|file| *file != 0 && word(row, ACCESS_METHOD_AT) == Some(0)))
}

fn rows(page: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lower = word(page, 12).map_or(0, |bounds| bounds as usize & 0xFFFF);
    (PAGE_HEADER_BYTES..lower).step_by(4).filter_map(|at| {
        let pointer = word(page, at).filter(|pointer| pointer >> 15 & 3 == LINE_POINTER_NORMAL)?;
        let tuple = page.get(pointer as usize & 0x7FFF..)?;
        tuple.get(usize::from(*tuple.get(TUPLE_HEADER_BYTES_AT)?)..)
    })
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
