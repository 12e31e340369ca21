//! Builds a `COPY` statement from text arguments, and executes it through PostgreSQL's hooks, so that pgaudit sees it.
//!
//! Invariant: it is one `COPY` without a file or a program. The arguments before the options are also parsed alone, so that they
//! cannot reach into the rest of the statement. A line break after each argument ends any comment in it.

use std::ffi::{c_char, c_void};
use std::ptr::null_mut;

use crate::binding::pg_sys::{self, CopyStmt, Node, NodeTag, PlannedStmt, QueryCompletion, RawStmt};
use crate::binding::{PgSqlErrorCode, pg_guard};
use crate::query::node::allocate;
use crate::server::pending_error::{self, PendingError};
use crate::server::values::text_datum;
use crate::server::{errors, lists};

// Declared without the binding's error guard.
unsafe extern "C-unwind" {
    fn ProcessUtility(
        planned: *mut PlannedStmt,
        query: *const c_char,
        read_only: bool,
        context: pg_sys::ProcessUtilityContext::Type,
        parameters: pg_sys::ParamListInfo,
        environment: *mut pg_sys::QueryEnvironment,
        receiver: *mut pg_sys::DestReceiver,
        completion: *mut QueryCompletion,
    );
}

/// A parsed statement, in the memory of the function's call.
pub(super) struct Statement {
    pub(super) text: *mut c_char,
    tree: *mut Node,
}

impl Statement {
    pub(super) fn import(table: &str, columns: &str, options: &str) -> Statement {
        // The grammar allows no WHERE after TO, so no expression can begin in these two arguments.
        let mut target = table.to_owned();
        Statement::parse_copy(&format!("COPY {target}\nTO STDOUT"));
        if !columns.trim().is_empty() {
            target += &format!("\n({columns}\n)");
            Statement::parse_copy(&format!("COPY {target}\nTO STDOUT"));
        }
        Statement::parse_copy(&format!("COPY {target}\nFROM STDIN {options}"))
    }

    pub(super) fn export(query: &str, options: &str) -> Statement {
        let query = query.trim_end_matches(|letter: char| letter == ';' || letter.is_ascii_whitespace());
        Statement::parse(query);
        let options = match options.trim_ascii() {
            list if list.is_empty() || list.starts_with('(') => list.to_owned(),
            list => format!("({list}\n)"),
        };
        Statement::parse_copy(&format!("COPY ({query}\n) TO STDOUT {options}"))
    }

    fn parse(text: &str) -> Statement {
        // SAFETY: the datum is a text in the database's encoding, and the parser returns a list of `RawStmt`.
        unsafe {
            let text = pg_sys::text_to_cstring(text_datum(text).cast_mut_ptr());
            match lists::pointers::<RawStmt>(pg_sys::raw_parser(text, pg_sys::RawParseMode::RAW_PARSE_DEFAULT))[..] {
                [raw] => Statement {
                    text,
                    tree: (*raw).stmt,
                },
                _ => refuse(),
            }
        }
    }

    fn parse_copy(text: &str) -> Statement {
        let statement = Statement::parse(text);
        // SAFETY: the cast follows the node's tag. A program's command would be in `filename`, too.
        if unsafe {
            (*statement.tree).type_ != NodeTag::T_CopyStmt || !(*statement.tree.cast::<CopyStmt>()).filename.is_null()
        } {
            refuse();
        }
        statement
    }

    /// Returns the number of rows. Like a statement of a volatile function, it sees the earlier changes of its transaction.
    pub(super) fn execute(&self) -> Result<u64, PendingError> {
        let completion = allocate(QueryCompletion::default());
        let planned = allocate(PlannedStmt {
            type_: NodeTag::T_PlannedStmt,
            commandType: pg_sys::CmdType::CMD_UTILITY,
            utilityStmt: self.tree,
            ..PlannedStmt::default()
        });
        // SAFETY: this is how SPI runs a utility statement. `catch` removes the callback, and an abort removes the snapshot.
        unsafe {
            pg_sys::PreventCommandIfParallelMode(c"COPY".as_ptr());
            pg_sys::CommandCounterIncrement();
            pg_sys::PushActiveSnapshot(pg_sys::GetTransactionSnapshot());
            let callback = allocate(pg_sys::ErrorContextCallback {
                previous: pg_sys::error_context_stack,
                callback: Some(attribute_position),
                arg: self.text.cast(),
            });
            pending_error::catch(|| {
                pg_sys::error_context_stack = callback;
                let context = pg_sys::ProcessUtilityContext::PROCESS_UTILITY_QUERY;
                ProcessUtility(
                    planned,
                    self.text,
                    false,
                    context,
                    null_mut(),
                    null_mut(),
                    pg_sys::None_Receiver,
                    completion,
                );
            })?;
            pg_sys::PopActiveSnapshot();
            pg_sys::CommandCounterIncrement();
            Ok((*completion).nprocessed)
        }
    }
}

/// An error's position refers to this statement, and not to the client's.
#[pg_guard]
unsafe extern "C-unwind" fn attribute_position(text: *mut c_void) {
    // SAFETY: PostgreSQL calls this while it builds a message, with the statement's text.
    unsafe {
        if let position @ 1.. = pg_sys::geterrposition() {
            pg_sys::errposition(0);
            pg_sys::internalerrposition(position);
            pg_sys::internalerrquery(text.cast());
        }
    }
}

fn refuse() -> ! {
    errors::raise(
        PgSqlErrorCode::ERRCODE_SYNTAX_ERROR,
        "the arguments do not form a single COPY statement".to_owned(),
        "Pass one table or one query, and only the options of COPY.",
    )
}
