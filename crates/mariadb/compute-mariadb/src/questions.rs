//! The questions that only MariaDB's library asks.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use compute::pages::PageSource;
use compute_innodb::questions::Extension;
use innodb_log::PageId;
use innodb_log::page::Page;
use innodb_messages::{Answer, Need};
use mariadb_messages::LOG_FILE;

use crate::comparison::Comparison;
use crate::fresh_log::FreshLog;

pub(crate) struct MariadbQuestions {
    pub(crate) log: FreshLog,
    pub(crate) comparison: Option<Rc<RefCell<Comparison>>>,
}

impl Extension for MariadbQuestions {
    async fn prepare(&self, path: &[u8], need: Need, source: &PageSource) -> io::Result<Option<Answer<'static>>> {
        match need == Need::Bytes && path == LOG_FILE.as_bytes() {
            true => Ok(Some(Answer::Log(self.log.end(source).await?))),
            false => Ok(None),
        }
    }

    fn compare(&self, id: PageId, made: Page, written: &[u8]) {
        if let Some(comparison) = &self.comparison {
            comparison.borrow_mut().compare(id, made, written);
        }
    }
}
