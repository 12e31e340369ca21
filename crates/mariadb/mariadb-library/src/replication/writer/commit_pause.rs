//! Briefly keeps transactions from committing, so that a snapshot shows exactly what the binlog has.

use std::ffi::c_int;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::audit;
use crate::patches::Stock;
use crate::thd::Session;

/// How long new commits wait for the running ones. After that there is no pause.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_micros(200);

static COMMIT: Stock<unsafe extern "C" fn(Session, bool) -> c_int> = Stock::new();
static IS_PAUSED: AtomicBool = AtomicBool::new(false);
static RUNNING_COUNT: AtomicUsize = AtomicUsize::new(0);

/// No client commits until this is dropped.
pub(super) struct Paused(());

impl Drop for Paused {
    fn drop(&mut self) {
        IS_PAUSED.store(false, SeqCst);
    }
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the name of the symbol encodes this type.
    unsafe { COMMIT.wrap(c"_Z15ha_commit_transP3THDb", commit) }
}

pub(super) fn begin() -> Option<Paused> {
    assert!(!IS_PAUSED.swap(true, SeqCst), "one thread leads the comparison");
    let (paused, began) = (Paused(()), Instant::now());
    while RUNNING_COUNT.load(SeqCst) != 0 {
        if DRAIN_TIMEOUT < began.elapsed() {
            return None;
        }
        sleep(POLL);
    }
    Some(paused)
}

unsafe extern "C" fn commit(session: Session, is_whole: bool) -> c_int {
    RUNNING_COUNT.fetch_add(1, SeqCst);
    // Local sessions take the snapshot, and write only tables that are not compared.
    while IS_PAUSED.load(SeqCst) && !audit::IS_INTERNAL.get() {
        RUNNING_COUNT.fetch_sub(1, SeqCst);
        while IS_PAUSED.load(SeqCst) {
            sleep(POLL);
        }
        RUNNING_COUNT.fetch_add(1, SeqCst);
    }
    // SAFETY: the arguments are MariaDB's.
    let error = unsafe { COMMIT.get()(session, is_whole) };
    RUNNING_COUNT.fetch_sub(1, SeqCst);
    error
}
