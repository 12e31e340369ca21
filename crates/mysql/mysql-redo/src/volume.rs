//! What a storage node makes the pages of a MySQL volume with.

use engine::{Engine, EngineError, Touch};
use innodb_page::bytes::set_lsn;
use innodb_page::{Malformed, Page, PageId};
use innodb_volume::{PageRedo, Redo};
use mysql_log::{Body, Change, Record, Records};
use units::{EngineId, Lsn, PageKey};

use crate::apply::apply;

const UNREADABLE: Malformed = Malformed("it is no record for this page");

/// The engine of the volumes of MySQL 8.4.
pub struct MySql;

impl PageRedo for MySql {
    #[inline]
    fn first_of(records: &[u8]) -> Result<(PageId, bool), Malformed> {
        match Records::of(records).next() {
            Some(Ok(Record {
                body: Body::Page(id, change),
                ..
            })) => Ok((id, matches!(change, Change::Initialise))),
            _ => Err(UNREADABLE),
        }
    }

    fn apply_to(redo: Redo<'_>, page: &mut Page) -> Result<(), (&'static str, Malformed)> {
        for record in Records::of(redo.records) {
            match record {
                Ok(Record {
                    record_type,
                    body: Body::Page(id, change),
                    ..
                }) if id == redo.id => apply(id, change, page).map_err(|error| (record_type.name(), error))?,
                _ => return Err(("any", UNREADABLE)),
            }
        }
        set_lsn(page, redo.lsn);
        Ok(())
    }
}

impl Engine for MySql {
    fn id(&self) -> EngineId {
        EngineId::MYSQL_8_4
    }

    fn touches(&self, record: &[u8], end: Lsn, touches: &mut Vec<Touch>) -> Result<(), EngineError> {
        innodb_volume::touches::<MySql>(record, end, touches)
    }

    fn apply(&self, record: &[u8], end: Lsn, key: PageKey, page: &mut [u8]) -> Result<(), EngineError> {
        innodb_volume::apply::<MySql>(record, end, key, page)
    }
}
