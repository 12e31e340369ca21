//! (page, record) → page for the volumes of MariaDB.
//!
//! | module | job |
//! |---|---|
//! | `cut` | from a mini-transaction to the volume's records |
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
mod rows;

use engine::{Engine, EngineError, Touch};
use innodb_log::page::{PAGE_BYTES, Page, is_usual_tablespace};
use innodb_log::{Body, Malformed, Operation, PageId, Records};
use innodb_volume::{PageRedo, Redo};
use units::{EngineId, Lsn, PageKey};

pub use change::{KINDS, kinds};
pub use cut::Cutter;

/// The engine of the volumes of one series of MariaDB. All series have the same redo.
pub struct MariaDb(pub EngineId);

/// Whether redo can make the pages of the tablespace whose first page these records of InnoDB make.
pub fn can_make_tablespace(records: &[u8]) -> bool {
    let mut first = [0; PAGE_BYTES];
    apply::apply(records, 0, &mut first).is_ok() && is_usual_tablespace(&first)
}

impl PageRedo for MariaDb {
    #[inline]
    fn first_of(records: &[u8]) -> Result<(PageId, bool), Malformed> {
        let first = Records::of(records)
            .next()
            .ok_or(Malformed("a record is cut short"))??;
        match first.body {
            Body::Page { id, operation, .. } => Ok((id, operation == Operation::Initialise)),
            Body::File(..) => Err(Malformed("redo for no page")),
        }
    }

    #[inline]
    fn apply_to(redo: Redo<'_>, page: &mut Page) -> Result<(), (&'static str, Malformed)> {
        apply::apply(redo.records, redo.lsn, page)
    }
}

impl Engine for MariaDb {
    fn id(&self) -> EngineId {
        self.0.clone()
    }

    fn touches(&self, record: &[u8], end: Lsn, touches: &mut Vec<Touch>) -> Result<(), EngineError> {
        innodb_volume::touches::<MariaDb>(record, end, touches)
    }

    fn apply(&self, record: &[u8], end: Lsn, key: PageKey, page: &mut [u8]) -> Result<(), EngineError> {
        innodb_volume::apply::<MariaDb>(record, end, key, page)
    }
}
