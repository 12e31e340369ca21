//! (page, record) → page for the volumes of MariaDB.
//!
//! Such a volume keeps two kinds of files as pages: InnoDB's tablespaces, which its redo changes, and every other file of the data
//! directory, whose writes are logged as they are.
//!
//! | module | job |
//! |---|---|
//! | `record` | the volume's records, each for one page |
//! | `cut` | from a mini-transaction to such records |
//! | `merge` | one record for each page of a flush |
//! | `change` | what InnoDB's records say, by name |
//! | `apply` | what they do to any page |
//! | `rows`, `index_page` | what they do to a page of an index |
//! | [`dictionary`] | which indexes InnoDB knows |
//!
//! Invariant: a record that does not fit its page is an error, never a panic. Nothing is allocated for one that fits.

mod apply;
mod change;
mod cut;
pub mod dictionary;
mod index_page;
mod merge;
mod record;
mod rows;

use engine::{Engine, EngineError, Touch};
use innodb_log::page::{PAGE_BYTES, Page, is_usual_tablespace};
use units::{EngineId, Lsn, PageKey};

pub use change::{KINDS, kinds};
pub use cut::Cutter;
pub use merge::Merger;
pub use record::{FileId, VolumeRecord};

/// The engine of the volumes of one series of MariaDB. All series have the same redo.
pub struct MariaDb(pub EngineId);

/// Whether redo can make the pages of the tablespace whose first page these records of InnoDB make.
pub fn can_make_tablespace(records: &[u8]) -> bool {
    let mut first = [0; PAGE_BYTES];
    apply::apply(records, 0, &mut first).is_ok() && is_usual_tablespace(&first)
}

fn decode(record: &[u8], end: Lsn) -> Result<VolumeRecord<'_>, EngineError> {
    VolumeRecord::decode(record).map_err(|error| EngineError::Malformed {
        end,
        what: error.to_string(),
    })
}

impl Engine for MariaDb {
    fn id(&self) -> EngineId {
        self.0.clone()
    }

    fn touches(&self, record: &[u8], end: Lsn, touches: &mut Vec<Touch>) -> Result<(), EngineError> {
        touches.extend(decode(record, end)?.touch());
        Ok(())
    }

    fn apply(&self, record: &[u8], end: Lsn, key: PageKey, page: &mut [u8]) -> Result<(), EngineError> {
        let mismatch = |kind: &str, what: &str| EngineError::Mismatch {
            end,
            kind: kind.to_owned(),
            key,
            what: what.to_owned(),
        };
        let page: &mut Page = page
            .try_into()
            .map_err(|_| mismatch("any", "it is no page of 16 KiB"))?;
        match decode(record, end)? {
            VolumeRecord::Redo { lsn, id, records } if FileId::page_of(id) == key => {
                apply::apply(records, lsn, page).map_err(|(kind, error)| mismatch(kind, error.0))
            }
            VolumeRecord::Write { page: of, at, bytes } if of == key => {
                innodb_page::bytes::put(page, at, bytes).map_err(|error| mismatch("FILE_WRITE", error.0))
            }
            _ => Err(mismatch("any", "it is for another page")),
        }
    }
}
