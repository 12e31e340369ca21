//! What the shared parts of the libraries need from the server that has loaded them.

use std::io;
use std::sync::OnceLock;

use early_release::Tables;
use innodb_messages::memory::Report;

use crate::calls;
use crate::thd::Session;

static SERVER: OnceLock<&'static dyn Server> = OnceLock::new();

/// The fields of a row. A null value is the text `NULL`.
pub type Row = Vec<String>;
/// What is done in a local session.
pub type Work<'a> = &'a mut dyn FnMut(&dyn LocalSession) -> io::Result<()>;

/// The statements in which the servers differ.
pub struct Statements {
    /// Overrides the server's defaults for the instance's requests, and keeps those out of all logs.
    pub maintenance_settings: &'static str,
    /// The same for the samples of the load.
    pub sampling_settings: &'static str,
    /// The same for the comparison. No result depends on the server's defaults, and no statement delays DDL for long.
    pub comparison_settings: &'static str,
    /// Gives the counters of a sample that `SHOW STATUS` lacks, in the same form.
    pub further_counters: &'static [&'static str],
}

/// Who a session is.
#[allow(missing_docs, reason = "the fields are those of an audit report")]
pub struct Names {
    pub user: String,
    pub client: String,
    pub database: String,
}

/// The scope of a system variable, with the number that both servers give it.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A variable that sessions do not have shows its global value.
    Session = 1,
    /// Only for a variable that has this scope.
    Global = 2,
}

/// An open session of this thread that has all privileges and no account.
pub trait LocalSession {
    /// Runs one statement.
    fn run(&self, statement: &[u8]) -> io::Result<Vec<Row>>;

    /// The number of the last statement's error, or 0.
    fn error_number(&self) -> u32;

    /// Whether it has an open transaction.
    fn is_in_transaction(&self) -> bool;
}

impl dyn LocalSession + '_ {
    /// Runs one statement in any form of text.
    pub fn query(&self, statement: impl AsRef<[u8]>) -> io::Result<Vec<Row>> {
        self.run(statement.as_ref())
    }
}

/// MariaDB or MySQL. A session is always that of the calling thread, which may have none.
pub trait Server: Sync {
    /// Its own forms of some statements.
    fn statements(&self) -> &'static Statements;

    /// Whether it has started.
    fn has_started(&self) -> bool;

    /// Whether its shutdown has begun.
    fn is_shutting_down(&self) -> bool;

    /// The state of its buffer pool. It must be open.
    fn memory(&self) -> io::Result<Report>;

    /// A counter that each command of a client and each local statement increments.
    fn query_id(&self) -> i64;

    /// Opens a local session. It needs a thread that is not the server's, and the server must be open.
    fn in_local_session(&self, work: Work<'_>) -> io::Result<()>;

    /// The session.
    fn session(&self) -> Option<Session>;

    /// The session's user, once it has passed authentication.
    fn authenticated_user(&self) -> Option<Vec<u8>>;

    /// The session's names, as far as they are known.
    fn names(&self) -> Names;

    /// The session's connection ID.
    fn connection_id(&self) -> Option<u64>;

    /// The session's connection ID and the text of its statement, which lasts until this thread returns to the server.
    fn statement(&self) -> Option<(u64, &[u8])>;

    /// Whether the session or its statement was killed.
    fn is_killed(&self) -> bool;

    /// A system variable as SQL shows it. `None` stands for `NULL`, and for an unknown name.
    fn setting(&self, name: &str, scope: Scope) -> Option<Vec<u8>>;

    /// Whether sessions can survive the server.
    fn keeps_sessions(&self) -> bool;

    /// What a surviving session asks about its state. It `is_recalled` if it is to leave at the end of its transaction.
    fn session_state(&self, is_recalled: bool) -> &'static dyn innodb_session::Server;

    /// The tables that have a foreign key or are referenced by one. It needs a thread that is not the server's.
    fn linked_tables(&self) -> io::Result<Tables>;

    /// Lets other sessions run while this one waits.
    fn while_waiting(&self, wait: &mut dyn FnMut()) {
        wait();
    }
}

/// Must run before the server's `main`.
pub fn register(server: &'static dyn Server) {
    SERVER.get_or_init(|| server);
}

/// For code that runs only in a server with an instance.
pub fn server() -> &'static dyn Server {
    *SERVER.get().unwrap_or_else(|| calls::end("the library has no server"))
}
