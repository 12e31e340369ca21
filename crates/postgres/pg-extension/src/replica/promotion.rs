//! The end of a reader's replay: it becomes the writer, with its sessions and its pages.
//!
//! Invariants:
//! - Replay ends only where the instance process says so, which holds the volume by then. Any other end is the server's.
//! - PostgreSQL's timeline stays what it is. The volume's epochs tell histories apart, and no reader ever had log of a lost one.
//!
//! Source: xlog.c (`StartupXLOG`), xlogrecovery.c (`PerformWalRecovery`), reinit.c, standby.c of PostgreSQL 15.

use std::ffi::c_int;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

use pg_local_files::LocalFile;
use units::{Lsn, PAGE_BYTES, RelationKey, fork};
use wire_format::broker::{ForkSize, READER_FILE, WITH_CACHE};

use crate::binding::pg_sys::{self, Datum, ForkNumber, FunctionCallInfo, RmgrData};
use crate::binding::{PgSqlErrorCode, pg_guard};
use crate::memory::cache_memory;
use crate::replica::{first_logins, last_log_file};
use crate::replication::takeover;
use crate::server::{builtin_functions, errors, log_position};
use crate::storage::{broker_client, encrypted_files, storage_manager};
use crate::version::relations;

/// How the startup process takes the signal to promote.
static STOCK_HANDLER: OnceLock<unsafe extern "C-unwind" fn(c_int)> = OnceLock::new();

static BEGAN_AS_READER: AtomicBool = AtomicBool::new(false);

/// Whether the server is a reader, or was one.
pub fn began_as_reader() -> bool {
    BEGAN_AS_READER.load(Ordering::Relaxed)
}

/// Whether the server is still a reader. It works in its data directory.
pub fn is_reader() -> bool {
    std::path::Path::new(READER_FILE).exists()
}

/// In the postmaster of a reader.
pub fn install() {
    BEGAN_AS_READER.store(true, Ordering::Relaxed);
    // SAFETY: the first entry of PostgreSQL's own table, which has neither function; this is the postmaster with its one thread.
    let log = unsafe { &mut *(&raw mut pg_sys::RmgrTable).cast::<RmgrData>() };
    log.rm_startup = Some(begin_replay);
    log.rm_cleanup = Some(end_replay);
    builtin_functions::replace([(c"pg_promote", refuse)]);
}

#[pg_guard]
unsafe extern "C-unwind" fn refuse(_call: FunctionCallInfo) -> Datum {
    errors::raise(
        PgSqlErrorCode::ERRCODE_FEATURE_NOT_SUPPORTED,
        "an instance cannot make itself the writer".to_owned(),
        "\"borealis failover --to NAME\" does that.",
    )
}

#[pg_guard]
unsafe extern "C-unwind" fn begin_replay() {
    // SAFETY: in the startup process, long before it is promoted. It has installed a function that takes only the signal's number.
    // `pqsignal` would not return that in PostgreSQL 18.
    STOCK_HANDLER.get_or_init(|| unsafe {
        std::mem::transmute::<libc::sighandler_t, unsafe extern "C-unwind" fn(c_int)>(libc::signal(
            libc::SIGUSR2,
            hurry as *const () as _,
        ))
    });
    // Every tablespace is a folder of the data directory, at which `CheckTablespaceDirectory` would otherwise end the server.
    // SAFETY: PostgreSQL's own setting, changed for this process only.
    unsafe {
        pg_sys::SetConfigOption(
            c"allow_in_place_tablespaces".as_ptr(),
            c"on".as_ptr(),
            pg_sys::GucContext::PGC_SUSET,
            pg_sys::GucSource::PGC_S_OVERRIDE,
        );
    }
    first_logins::start();
}

/// From the signal to promote on, replay waits for no query: all writes wait for replay.
unsafe extern "C-unwind" fn hurry(signal: c_int) {
    unsafe extern "C-unwind" {
        // Without the guard of the binding, which is not for signal handlers.
        fn SetLatch(latch: *mut pg_sys::Latch);
    }
    // SAFETY: plain variables that each wait for a conflict reads anew once it is woken, and what PostgreSQL's own handlers do.
    unsafe {
        let errno = *libc::__errno_location();
        (&raw mut pg_sys::max_standby_streaming_delay).write_volatile(0);
        (&raw mut pg_sys::max_standby_archive_delay).write_volatile(0);
        SetLatch(pg_sys::MyLatch);
        if let Some(stock) = STOCK_HANDLER.get() {
            stock(signal);
        }
        *libc::__errno_location() = errno;
    }
}

#[pg_guard]
unsafe extern "C-unwind" fn end_replay() {
    let order = fs::read_to_string(READER_FILE).unwrap_or_default();
    let ordered = order.trim_end_matches(WITH_CACHE).parse::<Lsn>().ok();
    let Some(end) = log_position::replayed().filter(|end| Some(*end) == ordered) else {
        errors::die(
            "replay has ended, and not where this instance was made the writer".to_owned(),
            "",
        );
    };
    // By this question the broker learns that replay is over, and answers for the new writer epoch from now on.
    broker_client::fork_blocks(RelationKey::TRANSACTION_STATUS.fork(fork::MAIN), end);
    if order.ends_with(WITH_CACHE)
        && let Err(error) = cache_memory::adopt_writers(end)
    {
        errors::die(format!("cannot take the writer's page cache over: {error}"), "");
    }
    broker_client::for_each_fork(None, None, |size| {
        if size.fork.fork == fork::INIT
            && let Err(error) = reset_unlogged(size)
        {
            errors::die(format!("cannot make an empty relation of {}: {error}", size.fork), "");
        }
    });
    takeover::load_slots();
    // SAFETY: a plain variable of this process, of which PostgreSQL from here on only takes the successor for its own timeline.
    let timeline = unsafe { std::ptr::replace(&raw mut pg_sys::recoveryTargetTLI, pg_sys::recoveryTargetTLI - 1) };
    last_log_file::keep(timeline, end);
}

/// An unlogged relation begins anew as its INIT fork. PostgreSQL would copy that from a file, which has none of its pages.
fn reset_unlogged(init: ForkSize) -> io::Result<()> {
    let (handle, path) = (
        relations::handle(init.fork.relation),
        relations::path(init.fork.relation),
    );
    let mut pages = vec![[0_u8; PAGE_BYTES]; init.blocks as usize];
    // Redo writes the pages of INIT forks out at once, so no buffer has a newer one.
    let places = Vec::from_iter(pages.iter_mut().map(|page| page.as_mut_ptr().cast()));
    storage_manager::read(handle, ForkNumber::INIT_FORKNUM, 0, &places);
    match fs::remove_file(format!("{path}_init")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => encrypted_files::create(&path, LocalFile::at(&path))?.write_all(pages.as_flattened()),
    }
}
