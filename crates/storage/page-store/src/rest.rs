//! The end of a store whose process is asked to end: the next start finds little to read.
//!
//! A start reads every file of the journal. So what only the journal has is written out as layers, and files that nobody needs any
//! more go. Nothing depends on it: wherever it is cut off, the store is as after a crash.

use crate::error::ReadError;
use crate::journal_files::FOLDER;
use crate::store::PageStore;

impl PageStore {
    /// Leaves as little of the journal as the segments' horizons permit. Best when nothing is appended any more.
    pub fn put_at_rest(&self) -> Result<(), ReadError> {
        self.write_memtables()?;
        let rested = self.journal.lock().rest();
        rested.map_err(|error| ReadError::Io {
            file: FOLDER.to_owned(),
            what: error.to_string(),
        })?;
        self.recycle_all()
    }
}
