//! Login event triggers run once for each client's session.
//!
//! They do not run again when the session gets a new backend, because their settings move with it. They do not run for the instance
//! process either, whose logins must not depend on a user's code.

use crate::binding::pg_sys::XactEvent;
use crate::session::{builtin_hba, handover};
use crate::version::login::triggers;

/// The commit of a login's transaction is the last step at which the library can act before the triggers.
pub fn on_transaction_event(event: XactEvent::Type) {
    if event == XactEvent::XACT_EVENT_COMMIT
        && triggers::will_run()
        && (builtin_hba::is_shipper() || handover::is_returning())
    {
        triggers::skip();
    }
}
