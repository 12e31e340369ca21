//! States of the data that MariaDB refuses to start with, and that one run with other options repairs.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;

use compute_innodb::local::make_file;
use mariadb_programs::{Programs, Script};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Repair {
    /// A crash or a fork has interrupted an internal two-phase commit, and its coordinator's log is not available: `tc.log` is not in
    /// the volume, or the binlog was switched off. InnoDB syncs only the prepare before the client is answered, so a rollback could
    /// lose an acknowledged commit. The XA transactions of clients stay prepared.
    CommitPrepared,
    /// A table of the `mysql` database was dropped, for example by a dump whose loading was interrupted.
    CreateSystemTables,
}

impl Repair {
    fn for_error(error: &str) -> Option<Repair> {
        if error.contains("prepared transactions! It means that server was not shut down properly") {
            return Some(Repair::CommitPrepared);
        }
        error
            .contains("Can't open and lock privilege tables")
            .then_some(Repair::CreateSystemTables)
    }

    /// Turns a start into a run that repairs, admits no client, and exits.
    pub(crate) fn apply(self, command: &mut Command, programs: &Programs, temporary: &Path) -> io::Result<()> {
        command.arg("--bootstrap");
        match self {
            Repair::CommitPrepared => command.arg("--tc-heuristic-recover=COMMIT"),
            Repair::CreateSystemTables => {
                let path = temporary.join("repair.sql");
                let tables = fs::read_to_string(programs.script(Script::SystemTables))?;
                let session = "SET tx_read_only = 0, enforce_storage_engine = NULL;";
                write!(
                    make_file(&path)?,
                    "{session}\nCREATE DATABASE IF NOT EXISTS mysql;\nUSE mysql;\n{tables}"
                )?;
                command.stdin(server_user::impersonate(|| File::open(path))?)
            }
        };
        Ok(())
    }

    fn notice(self) -> &'static str {
        match self {
            Repair::CommitPrepared => "transactions that were interrupted during their commit have been committed",
            Repair::CreateSystemTables => {
                "missing tables of the mysql database were created empty\nhint:  `borealis backtrack` brings their rows back"
            }
        }
    }
}

/// The repairs since MariaDB last started. Each is tried once, so an error that remains is reported.
#[derive(Default)]
pub(crate) struct Repairs {
    due: Option<Repair>,
    tried: Vec<Repair>,
}

impl Repairs {
    /// What the next run has to repair.
    pub(crate) fn due(&self) -> Option<Repair> {
        self.due
    }

    /// A run has exited without starting. Returns whether the next one can get further.
    pub(crate) fn note_exit(&mut self, errors: &[String]) -> bool {
        if let Some(repair) = self.due.take() {
            self.tried.push(repair);
            return true;
        }
        self.due = errors
            .iter()
            .filter_map(|error| Repair::for_error(error))
            .find(|repair| !self.tried.contains(repair));
        self.due.is_some()
    }

    /// MariaDB has started. Returns what the operator is told.
    pub(crate) fn note_start(&mut self) -> Vec<String> {
        self.tried.drain(..).map(|repair| repair.notice().to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repair_is_tried_once_between_two_starts() {
        let errors = ["Fatal error: Can't open and lock privilege tables: Table 'mysql.db' doesn't exist".to_owned()];
        let mut repairs = Repairs::default();
        assert!(!repairs.note_exit(&["unknown variable".to_owned()]));
        assert!(repairs.note_exit(&errors));
        assert_eq!(repairs.due(), Some(Repair::CreateSystemTables));
        assert!(repairs.note_exit(&[]));
        assert!(!repairs.note_exit(&errors));
        assert_eq!((repairs.due(), repairs.note_start().len()), (None, 1));
        assert!(repairs.note_exit(&errors));
    }
}
