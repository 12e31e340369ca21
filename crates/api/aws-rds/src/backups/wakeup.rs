//! Lets the background threads for backups sleep until a record changes.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use api_service::Host;

const POISONED: &str = "no holder of the counter has panicked";

#[derive(Default)]
struct Changes {
    count: Mutex<u64>,
    changed: Condvar,
}

/// Announces that this host has recorded work.
pub(super) fn notify(host: &Host) {
    let changes = host.state::<Changes>();
    *changes.count.lock().expect(POISONED) += 1;
    changes.changed.notify_all();
}

/// Waits until the number of announcements differs from `seen`, and returns that number.
pub(super) fn wait(host: &Host, seen: u64, timeout: Duration) -> u64 {
    let changes = host.state::<Changes>();
    let count = changes.count.lock().expect(POISONED);
    *changes
        .changed
        .wait_timeout_while(count, timeout, |count| *count == seen)
        .expect(POISONED)
        .0
}
