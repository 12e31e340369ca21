//! Tells which settings that may affect DDL differ from those of the other servers.

use std::collections::BTreeMap;
use std::sync::Mutex;

use innodb_messages::repeatability::is_safe_setting;

use crate::instance::locked;
use crate::server::{Scope, server};

/// A setting that may affect DDL, and that any session has assigned.
#[derive(Clone)]
struct Assigned {
    /// Its value at the server's start, which the other servers have too.
    configured: Option<Vec<u8>>,
    is_global: bool,
}

static ASSIGNED: Mutex<BTreeMap<String, Assigned>> = Mutex::new(BTreeMap::new());

/// This thread's session is about to assign a setting.
pub fn note_assignment(name: &str, is_global: bool) {
    if !is_safe_setting(name) {
        let first = Assigned {
            configured: server().setting(name, Scope::Session),
            is_global: false,
        };
        locked(&ASSIGNED).entry(name.to_owned()).or_insert(first).is_global |= is_global;
    }
}

/// The name of such a setting that does not have its configured value in this scope, as this thread's session sees it.
pub fn changed(scope: Scope) -> Option<String> {
    let assigned = locked(&ASSIGNED).clone();
    assigned
        .into_iter()
        .find_map(|(name, Assigned { configured, is_global })| {
            // The server has accepted a global assignment, so the variable has that scope.
            ((is_global || scope == Scope::Session) && server().setting(&name, scope) != configured).then_some(name)
        })
}
