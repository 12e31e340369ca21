//! A reader that is promoted takes over the slots whose files the instance process has written.
//!
//! Source: slot.c (`StartupReplicationSlots`), xlog.c (`CheckXLogRemoved`), snapbuild.c (`CheckPointSnapBuild`) of PostgreSQL 15.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, io};

use pg_slots::{LOGICAL_FOLDER, STAGED_FOLDER};

use super::settings;
use crate::binding::pg_sys;
use crate::server::errors;

/// `XLogCtlData` is shorter than this.
const CONTROL_WORDS_MAX: usize = 128;

/// `XLogCtl->lastRemovedSegNo`, in a server that began as a reader.
static LAST_REMOVED: OnceLock<&AtomicU64> = OnceLock::new();

/// Finds that field, which no header describes. Runs in a reader's postmaster, before it has children.
pub fn prepare() {
    if !settings::is_enabled() {
        return;
    }
    // SAFETY: the structure exists, the WAL buffers follow it, and no other process sees the changes, each of which is undone. The
    // spinlock that the function takes lies behind the field.
    let found = unsafe {
        let mut exists = false;
        let control = pg_sys::ShmemInitStruct(c"XLOG Ctl".as_ptr(), pg_sys::XLOGShmemSize(), &raw mut exists);
        let words = std::slice::from_raw_parts(control.cast::<AtomicU64>(), CONTROL_WORDS_MAX);
        words.iter().find(|word| {
            let before = word.swap(u64::MAX, Ordering::SeqCst);
            pg_sys::XLogGetLastRemovedSegno() == word.swap(before, Ordering::SeqCst)
        })
    };
    LAST_REMOVED.get_or_init(|| found.unwrap_or_else(|| errors::die("cannot find lastRemovedSegNo".to_owned(), "")));
}

/// A walsender would reject WAL from the volume if a restartpoint has removed the local file.
pub(super) fn forget_removed_files() {
    if let Some(last_removed) = LAST_REMOVED.get() {
        last_removed.store(0, Ordering::SeqCst);
    }
}

/// Runs in the startup process at the end of replay, so before any row version can be removed.
pub fn load_slots() {
    if !settings::is_enabled() {
        return;
    }
    // SAFETY: a reader has no slots, and cannot create one.
    unsafe { pg_sys::StartupReplicationSlots() };
    if let Err(error) = ["snapshots", "mappings"].into_iter().try_for_each(move_staged) {
        errors::die(format!("cannot take the replication slots over: {error}"), "");
    }
}

fn move_staged(folder: &str) -> io::Result<()> {
    let mut staged = match fs::read_dir(Path::new(STAGED_FOLDER).join(folder)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        staged => staged?,
    };
    // A restartpoint may have found no slots just now, and would delete these files.
    while !is_checkpointer_asleep() {
        std::thread::sleep(Duration::from_millis(1));
    }
    let target = Path::new(LOGICAL_FOLDER).join(folder);
    staged.try_for_each(|file| file.and_then(|file| fs::rename(file.path(), target.join(file.file_name()))))
}

fn is_checkpointer_asleep() -> bool {
    let sleeps = [
        pg_sys::WaitEventActivity::WAIT_EVENT_CHECKPOINTER_MAIN,
        pg_sys::WaitEventTimeout::WAIT_EVENT_CHECKPOINT_WRITE_DELAY,
    ];
    // SAFETY: PostgreSQL has this many entries, and also reads their wait events without a lock.
    unsafe {
        let event = |index| (&raw const (*(*pg_sys::ProcGlobal).allProcs.add(index)).wait_event_info).read_volatile();
        (0..(*pg_sys::ProcGlobal).allProcCount as usize).any(|index| sleeps.contains(&event(index)))
    }
}
