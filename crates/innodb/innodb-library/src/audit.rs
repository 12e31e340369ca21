//! Reports logins and statements to the instance process, which writes the audit log.

use std::cell::Cell;
use std::sync::atomic::AtomicU64;

use audit_report::{Event, NAME_BYTES_MAX, RECORD_BYTES_MAX, Report};

use crate::instance::instance;
use crate::server::{Names, server};

static LOST_COUNT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// This thread runs Borealis's own statements.
    pub static IS_INTERNAL: Cell<bool> = const { Cell::new(false) };
    /// The method of this thread's login, unless it is a password.
    pub static METHOD: Cell<Option<&'static str>> = const { Cell::new(None) };
    /// Why the library has refused this thread's login, which the server may consider successful.
    pub(crate) static REFUSAL: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Reports this thread's login, with the server's reason if that has refused it.
pub fn report_login(error: Option<String>) {
    send(Event::Login {
        method: METHOD.take().unwrap_or("password").to_owned(),
        refusal: REFUSAL.take().map(str::to_owned).or(error),
    });
}

/// This thread's connection has ended without a login to report.
pub fn forget_login() {
    METHOD.take();
    REFUSAL.take();
}

/// Reports a line that server_audit writes.
pub fn report_line(line: &[u8]) {
    let line = String::from_utf8_lossy(&line[..line.len().min(RECORD_BYTES_MAX)]);
    send(Event::ServerAudit(line.into_owned()));
}

/// A name as a report has it.
pub fn name(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(NAME_BYTES_MAX)]).into_owned()
}

fn send(event: Event) {
    if let Some(instance) = instance().filter(|_| !IS_INTERNAL.get()) {
        let Names { user, client, database } = server().names();
        let report = Report {
            user,
            database,
            client,
            event,
        };
        report.send(&instance.folder.join(audit_report::SOCKET), &LOST_COUNT);
    }
}
