//! The records of the volumes of MariaDB and MySQL (`docs/internals/formats/mariadb.md`).
//!
//! Such a volume keeps two kinds of files as pages: InnoDB's tablespaces, which its redo changes, and every other file of the data
//! directory, whose writes are logged as they are. Each server has its own redo, behind [`PageRedo`].
//!
//! | module | job |
//! |---|---|
//! | `record` | the volume's records, each for one page |
//! | `merge` | one record for each page of a flush |
//!
//! Invariant: a record that does not fit its page is an error, never a panic. Nothing is allocated for one that fits.

mod merge;
mod record;

use engine::{EngineError, Touch};
use innodb_page::Page;
use innodb_page::bytes::put;
use units::{Lsn, PageKey};

pub use merge::Merger;
pub use record::{FileId, PageRedo, Redo, VolumeRecord};

fn decode<R: PageRedo>(record: &[u8], end: Lsn) -> Result<VolumeRecord<'_>, EngineError> {
    VolumeRecord::decode::<R>(record).map_err(|error| EngineError::Malformed {
        end,
        what: error.to_string(),
    })
}

/// [`engine::Engine::touches`] for a server with this redo.
#[inline]
pub fn touches<R: PageRedo>(record: &[u8], end: Lsn, touches: &mut Vec<Touch>) -> Result<(), EngineError> {
    touches.extend(decode::<R>(record, end)?.touch());
    Ok(())
}

/// [`engine::Engine::apply`] for a server with this redo.
#[inline]
pub fn apply<R: PageRedo>(record: &[u8], end: Lsn, key: PageKey, page: &mut [u8]) -> Result<(), EngineError> {
    let mismatch = |kind: &str, what: &str| EngineError::Mismatch {
        end,
        kind: kind.to_owned(),
        key,
        what: what.to_owned(),
    };
    let page: &mut Page = page
        .try_into()
        .map_err(|_| mismatch("any", "it is no page of 16 KiB"))?;
    match decode::<R>(record, end)? {
        VolumeRecord::Redo(redo) if FileId::page_of(redo.id) == key => {
            R::apply_to(redo, page).map_err(|(kind, error)| mismatch(kind, error.0))
        }
        VolumeRecord::Image(id, image) if FileId::page_of(id) == key => {
            *page = *image;
            Ok(())
        }
        VolumeRecord::Write { page: of, at, bytes } if of == key => {
            put(page, at, bytes).map_err(|error| mismatch("FILE_WRITE", error.0))
        }
        _ => Err(mismatch("any", "it is for another page")),
    }
}
