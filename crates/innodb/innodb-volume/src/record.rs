//! The encoding of the records. The volume counts their bytes as its LSN, because changes of files have no place in InnoDB's count.

use engine::Touch;
use innodb_page::{Malformed, PAGE_BYTES, Page, PageId, number};
use units::{ForkKey, PageKey, RelationKey, fork};

/// A record begins with a number. From [`REDO`] on that is the high part of an LSN of InnoDB, too.
const NOTHING: u32 = 0;
const WRITE: u32 = 1;
const CUT_PLAIN: u32 = 2;
const CUT_TABLESPACE: u32 = 3;
const IMAGE: u32 = 4;
const REDO: u32 = 8;
/// Bits of such an LSN that follow the number.
const LOW_BITS: u32 = 32;

/// A file of the data directory, whatever its name is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FileId {
    /// By InnoDB's number.
    Tablespace(u32),
    /// Any other, by a number of the volume's.
    Plain(u32),
}

impl FileId {
    /// Under which name the volume has its pages.
    pub fn fork(self) -> ForkKey {
        let (tablespace, relation) = match self {
            FileId::Tablespace(space) => (1, space),
            FileId::Plain(number) => (2, number),
        };
        let relation = RelationKey {
            tablespace,
            database: 0,
            relation,
        };
        relation.fork(fork::MAIN)
    }

    /// Under which name the volume has a page of a tablespace.
    pub fn page_of(id: PageId) -> PageKey {
        FileId::Tablespace(id.space).fork().page(id.block)
    }
}

/// What one or more mini-transactions do to one page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Redo<'a> {
    /// The end of the last one, in InnoDB's count.
    pub lsn: u64,
    /// The page.
    pub id: PageId,
    /// The first record clears the page.
    pub initialises: bool,
    /// InnoDB's own records.
    pub records: &'a [u8],
}

/// The redo of one server.
pub trait PageRedo {
    /// The page that the first of these records is for, and whether that record clears it.
    fn first_of(records: &[u8]) -> Result<(PageId, bool), Malformed>;

    /// Applies the records, and sets the page's LSN. The error names the kind of record.
    fn apply_to(redo: Redo<'_>, page: &mut Page) -> Result<(), (&'static str, Malformed)>;
}

/// One record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumeRecord<'a> {
    /// It only takes an LSN: for a change of the catalog, or the start of a writer epoch.
    Nothing,
    /// A change of a tablespace's page.
    Redo(Redo<'a>),
    /// A page that InnoDB has changed without redo.
    Image(PageId, &'a Page),
    /// Bytes of a plain file.
    Write {
        /// The page of the file.
        page: PageKey,
        /// Where on it.
        at: usize,
        /// What stands there now.
        bytes: &'a [u8],
    },
    /// A file loses its pages from this one on.
    Cut(FileId, u32),
}

impl<'a> VolumeRecord<'a> {
    /// The record in `bytes`. Of InnoDB's records only the first is looked at.
    #[inline]
    pub fn decode<R: PageRedo>(mut bytes: &'a [u8]) -> Result<VolumeRecord<'a>, Malformed> {
        let short = Malformed("a record is cut short");
        let mut next = || number::take(&mut bytes).ok_or(short);
        Ok(match next()? {
            NOTHING => VolumeRecord::Nothing,
            WRITE => VolumeRecord::Write {
                page: FileId::Plain(next()?).fork().page(next()?),
                at: next()? as usize,
                bytes,
            },
            CUT_PLAIN => VolumeRecord::Cut(FileId::Plain(next()?), next()?),
            CUT_TABLESPACE => VolumeRecord::Cut(FileId::Tablespace(next()?), next()?),
            IMAGE => VolumeRecord::Image(
                PageId {
                    space: next()?,
                    block: next()?,
                },
                bytes.try_into().map_err(|_| Malformed("an image is no whole page"))?,
            ),
            high @ REDO.. => {
                let (low, records) = bytes.split_first_chunk().ok_or(short)?;
                let lsn = u64::from(high - REDO) << LOW_BITS | u64::from(u32::from_be_bytes(*low));
                let (id, initialises) = R::first_of(records)?;
                VolumeRecord::Redo(Redo {
                    lsn,
                    id,
                    initialises,
                    records,
                })
            }
            _ => return Err(Malformed("a type of record that does not exist")),
        })
    }

    /// Appends it.
    ///
    /// # Panics
    /// If an LSN has more than 63 bits, or a write lies far beyond its page.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut numbers = |numbers: &[u32]| numbers.iter().for_each(|one| number::put(*one, out));
        match *self {
            VolumeRecord::Nothing => numbers(&[NOTHING]),
            VolumeRecord::Image(id, page) => {
                numbers(&[IMAGE, id.space, id.block]);
                out.extend_from_slice(page);
            }
            VolumeRecord::Redo(Redo { lsn, records, .. }) => {
                numbers(&[REDO + (lsn >> LOW_BITS) as u32]);
                out.extend_from_slice(&(lsn as u32).to_be_bytes());
                out.extend_from_slice(records);
            }
            VolumeRecord::Write { page, at, bytes } => {
                let at = u32::try_from(at).expect("a place on a page");
                numbers(&[WRITE, page.fork.relation.relation, page.block, at]);
                out.extend_from_slice(bytes);
            }
            VolumeRecord::Cut(FileId::Plain(number), block) => numbers(&[CUT_PLAIN, number, block]),
            VolumeRecord::Cut(FileId::Tablespace(space), block) => numbers(&[CUT_TABLESPACE, space, block]),
        }
    }

    /// What it does to the volume's pages.
    #[inline]
    pub fn touch(&self) -> Option<Touch> {
        match *self {
            VolumeRecord::Nothing => None,
            VolumeRecord::Redo(redo) => Some(Touch::Page {
                key: FileId::page_of(redo.id),
                from_nothing: redo.initialises,
            }),
            VolumeRecord::Image(id, _) => Some(Touch::Page {
                key: FileId::page_of(id),
                from_nothing: true,
            }),
            VolumeRecord::Write { page, bytes, .. } => Some(Touch::Page {
                key: page,
                from_nothing: bytes.len() == PAGE_BYTES,
            }),
            VolumeRecord::Cut(file, from_block) => Some(Touch::Truncate {
                fork: file.fork(),
                from_block,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its records begin with a type, a tablespace and a page of one byte each.
    struct Simple;

    impl PageRedo for Simple {
        fn first_of(records: &[u8]) -> Result<(PageId, bool), Malformed> {
            let (space, block) = (records[1].into(), records[2].into());
            Ok((PageId { space, block }, true))
        }

        fn apply_to(_: Redo<'_>, _: &mut Page) -> Result<(), (&'static str, Malformed)> {
            Ok(())
        }
    }

    #[test]
    fn records_have_the_bytes_of_the_format() {
        let write = VolumeRecord::Write {
            page: FileId::Plain(200).fork().page(1),
            at: 9,
            bytes: b"ab",
        };
        let id = PageId { space: 5, block: 3 };
        let redo = VolumeRecord::Redo(Redo {
            lsn: 0x2_0000_3001,
            id,
            initialises: true,
            records: &[0x12, 5, 3],
        });
        let image = [&[4, 5, 3][..], &[7; PAGE_BYTES]].concat();
        let cases: [(VolumeRecord<'_>, &[u8]); 6] = [
            (VolumeRecord::Image(id, &[7; PAGE_BYTES]), &image),
            (VolumeRecord::Nothing, &[0]),
            (write, &[1, 0x80, 72, 1, 9, b'a', b'b']),
            (VolumeRecord::Cut(FileId::Plain(4), 0), &[2, 4, 0]),
            (VolumeRecord::Cut(FileId::Tablespace(4), 6), &[3, 4, 6]),
            (redo, &[10, 0, 0, 0x30, 1, 0x12, 5, 3]),
        ];
        for (record, bytes) in cases {
            let mut encoded = Vec::new();
            record.encode(&mut encoded);
            assert_eq!(
                (&encoded[..], VolumeRecord::decode::<Simple>(bytes)),
                (bytes, Ok(record))
            );
        }
        assert!(VolumeRecord::decode::<Simple>(&image[..PAGE_BYTES]).is_err());
        assert!(VolumeRecord::decode::<Simple>(&[5]).is_err());
    }
}
