//! The transaction callback (`RegisterXactCallback`): a transaction is about to commit, or has committed or aborted.
//!
//! PostgreSQL keeps a list of these callbacks, so there is no previous hook to call.

use std::ffi::c_void;

use crate::binding::guarded;
use crate::binding::pg_sys::{self, XactEvent};
use crate::configuration::scheduled_jobs;
use crate::load::accounting;
use crate::session::{audit, commit_guard, early_release, login_triggers, pooling};
use crate::sql::subscriptions;
use crate::storage::{databases, file_numbers, free_space, init_forks, logged_later, relocation};

/// Registers the callback. Runs in the postmaster, so that every process inherits it.
pub fn install() {
    // SAFETY: the callback lives as long as the library, which is never unloaded.
    unsafe { pg_sys::RegisterXactCallback(Some(dispatch), std::ptr::null_mut()) };
}

unsafe extern "C-unwind" fn dispatch(event: XactEvent::Type, _argument: *mut c_void) {
    // SAFETY: PostgreSQL calls this frame, which has no destructor.
    unsafe { guarded(|| handle(event)) }
}

/// An error in a handler before the commit aborts the transaction, and the later handlers see only the abort.
fn handle(event: XactEvent::Type) {
    scheduled_jobs::on_transaction_event(event);
    early_release::before_transaction_event(event);
    subscriptions::on_transaction_event(event);
    pooling::on_transaction_event(event);
    logged_later::on_transaction_event(event);
    free_space::on_transaction_event(event);
    init_forks::on_transaction_event(event);
    databases::on_transaction_event(event);
    relocation::on_transaction_event(event);
    commit_guard::on_transaction_event(event);
    early_release::on_transaction_event(event);
    file_numbers::on_transaction_event(event);
    accounting::on_transaction_event(event);
    login_triggers::on_transaction_event(event);
    audit::on_transaction_event(event);
}
