//! Disables all subscriptions at the first start after a backtrack, a clone or a restore.
//!
//! The first process that commits its login does the work, and the others wait for it. That may be the logical replication launcher or
//! the log shipper, which have no database and cannot open an index. So the rows are updated in place, which also needs no free
//! worker, no transaction ID and no row lock that a prepared transaction could hold.
//!
//! Invariant: no process reads `pg_subscription` before this is done.
//!
//! Source: postinit.c (`InitPostgres`), launcher.c (`get_subscription_list`) of PostgreSQL 15.

use std::collections::BTreeSet;
use std::ffi::CStr;
use std::fs::{self, File};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, ptr};

use units::Lsn;
use wire_format::writer_epoch::{DISABLE_SUBSCRIPTIONS_FILE, DISABLED_SUBSCRIPTIONS_FILE};

use crate::binding::pg_sys::{self, NameData, Oid, SnapshotData, SnapshotType, XactEvent};
use crate::memory::buffers;
use crate::server::errors;

/// `SubscriptionRelationId`.
const CATALOG: Oid = Oid::from_u32(6100);

/// The beginning of a row of `pg_subscription` (pg_subscription.h).
#[repr(C)]
struct Subscription {
    oid: Oid,
    database: Oid,
    skip_lsn: u64,
    name: NameData,
    owner: Oid,
    is_enabled: bool,
}

/// Whether this process must look for the request in its next commit. Every process inherits the postmaster's value.
static IS_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Notes whether the instance process has asked to disable the subscriptions. Runs in the postmaster.
pub fn install() {
    IS_REQUESTED.store(Path::new(DISABLE_SUBSCRIPTIONS_FILE).exists(), Ordering::Relaxed);
}

/// Disables the subscriptions in the first commit of a process, if the instance process has asked for it.
pub fn on_transaction_event(event: XactEvent::Type) {
    if event == XactEvent::XACT_EVENT_PRE_COMMIT
        && IS_REQUESTED.load(Ordering::Relaxed)
        && IS_REQUESTED.swap(false, Ordering::Relaxed)
        && let Err(error) = serve_request()
    {
        errors::die(format!("cannot disable the subscriptions: {error}"), "");
    }
}

#[cold]
#[inline(never)]
fn serve_request() -> io::Result<()> {
    let request = match File::open(DISABLE_SUBSCRIPTIONS_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        request => request?,
    };
    request.lock()?;
    if !fs::exists(DISABLE_SUBSCRIPTIONS_FILE)? {
        return Ok(());
    }
    let (end, names) = disable_all();
    let lines = Vec::from_iter([end.to_string()].into_iter().chain(names));
    fs::write(DISABLED_SUBSCRIPTIONS_FILE, lines.join("\n"))?;
    fs::remove_file(DISABLE_SUBSCRIPTIONS_FILE)
}

/// Returns the end of the WAL that it wrote, and the quoted names of the subscriptions.
fn disable_all() -> (Lsn, BTreeSet<String>) {
    const LOCK: pg_sys::LOCKMODE = pg_sys::AccessShareLock as pg_sys::LOCKMODE;
    let mut names = BTreeSet::new();
    // This snapshot also sees the rows of prepared transactions.
    let mut snapshot = SnapshotData {
        snapshot_type: SnapshotType::SNAPSHOT_DIRTY,
        ..SnapshotData::default()
    };
    // SAFETY: a transaction is open, and every process can scan this catalog (relcache.c). The columns of `Subscription` are never
    // null. The row lies in a buffer that the scan has pinned, and no other process updates it meanwhile.
    unsafe {
        let relation = pg_sys::table_open(CATALOG, LOCK);
        let scan = pg_sys::systable_beginscan(
            relation,
            pg_sys::InvalidOid,
            false,
            &raw mut snapshot,
            0,
            ptr::null_mut(),
        );
        while let Some(row) = pg_sys::systable_getnext(scan).as_mut() {
            let subscription = pg_sys::GETSTRUCT(row).cast::<Subscription>();
            names.insert(format!(
                "{:?}",
                CStr::from_ptr((*subscription).name.data.as_ptr()).to_string_lossy()
            ));
            let block = u32::from(row.t_self.ip_blkid.bi_hi) << 16 | u32::from(row.t_self.ip_blkid.bi_lo);
            let buffer = pg_sys::ReadBuffer(relation, block);
            pg_sys::LockBuffer(buffer, pg_sys::BUFFER_LOCK_EXCLUSIVE as i32);
            buffers::change_and_log(buffer, || (*subscription).is_enabled = false);
            pg_sys::UnlockReleaseBuffer(buffer);
        }
        pg_sys::systable_endscan(scan);
        pg_sys::table_close(relation, LOCK);
        pg_sys::XLogFlush(pg_sys::XactLastRecEnd);
        (Lsn::from_raw(pg_sys::XactLastRecEnd), names)
    }
}
