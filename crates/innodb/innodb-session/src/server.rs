//! What a session asks its server. Between two requests the answers are exact, whichever statement or routine has changed the state.

use std::borrow::Cow;

use crate::head::{Facts, PinReason, Results};
use crate::login::Account;

/// The server's side of one session.
pub trait Server {
    /// Names the history of the data. It changes when commits may have disappeared.
    fn history(&self) -> &[u8];
    /// `None` if the authentication method cannot admit a session without its client.
    fn account(&self) -> Option<Account>;
    /// The current database in UTF-8, which is empty if there is none.
    fn database(&self) -> &[u8];
    /// The same for the name of MariaDB's current role. MySQL's current roles are a list in SQL.
    fn role(&self) -> Cow<'_, [u8]>;
    /// Whether the server is MySQL.
    fn is_mysql(&self) -> bool {
        false
    }
    /// The session value of a system variable. `None` stands for `NULL`, and for an unknown name.
    fn setting(&self, name: &str) -> Option<Vec<u8>>;
    /// Whether the server is a reader.
    fn is_reader(&self) -> bool;
    /// The system variables that were assigned since the last call.
    fn take_assigned_settings(&self) -> Vec<String>;
    /// The state that any request may change.
    fn facts(&self) -> Facts;
    /// State of the server that cannot be carried.
    fn pin(&self) -> Option<PinReason>;
    /// Sets what [`Facts::results`] reports.
    fn restore_results(&self, results: Results);
    /// Whether the session is to leave at the end of its transaction.
    fn is_recalled(&self) -> bool;
    /// Whether a shutdown has killed the session.
    fn is_stopping(&self) -> bool;
}
