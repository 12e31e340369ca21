//! The log file that each server starts on. It gets its bytes when MariaDB opens it.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use compute::pages::PageSource;
use compute_innodb::directory::Directory;
use compute_innodb::local::make_file;
use innodb_log::page::PAGE_BYTES;
use innodb_log::{LogFile, RECORDS_OFFSET};
use innodb_messages::DATA;
use innodb_volume::FileId;
use mariadb_messages::LOG_FILE;
use server_user::impersonate;
use tokio::sync::OnceCell;

use crate::unsettled;

pub(crate) struct FreshLog {
    path: PathBuf,
    directory: Rc<RefCell<Directory>>,
    log: LogFile,
    /// Set once the file has its bytes.
    end: OnceCell<u64>,
}

impl FreshLog {
    /// Makes the file, without its bytes, in this instance's `folder`.
    pub(crate) fn create(folder: &Path, directory: Rc<RefCell<Directory>>, log: LogFile) -> io::Result<FreshLog> {
        let path = folder.join(DATA).join(LOG_FILE);
        make_file(&path)?.set_len(log.file_bytes())?;
        Ok(FreshLog {
            path,
            directory,
            log,
            end: OnceCell::new(),
        })
    }

    /// Gives the file its bytes once, and returns where its log ends.
    pub(crate) async fn end(&self, source: &PageSource) -> io::Result<u64> {
        self.end.get_or_try_init(|| self.write(source)).await.copied()
    }

    async fn write(&self, source: &PageSource) -> io::Result<u64> {
        let system = self
            .directory
            .borrow()
            .entries()
            .get(&FileId::Tablespace(0))
            .map(|entry| entry.length);
        let indexes = unsettled::indexes(source, system.unwrap_or(0) / PAGE_BYTES as u64).await?;
        let fresh = self
            .log
            .fresh(&unsettled::tablespaces(&indexes, &self.directory.borrow()));
        impersonate(|| File::options().write(true).open(&self.path))?.write_all_at(&fresh, 0)?;
        Ok(self.log.first_lsn() + fresh.len() as u64 - RECORDS_OFFSET)
    }
}
