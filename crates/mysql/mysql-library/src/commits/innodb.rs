//! The steps of a commit in InnoDB and in the binlog.
//!
//! With a binlog, MySQL prepares a transaction, syncs InnoDB's log, writes and syncs the binlog, and then commits. All changes have one
//! order, so the second sync covers both.
//!
//! Without one, InnoDB logs the commit in a mini-transaction, releases its locks, and only then syncs its log. Others could read what a
//! crash then loses, so the library waits right after that mini-transaction. InnoDB's own sync then waits only for the same position.
//! InnoDB is never told that any log is durable when it is not.
//!
//! Source: trx0trx.cc (`trx_commit_low`), binlog.cc (`ordered_commit`), log0write.cc (`log_write_up_to`) of MySQL 8.4.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::io;
use std::sync::LazyLock;

use early_release::Tables;
use innodb_library::commits::{dependencies, groups};
use innodb_library::instance::{Instance, instance};
use innodb_library::patches::Stock;
use innodb_library::symbols::function;

use crate::thd::{Session, THD, session};

/// `HA_IGNORE_DURABILITY`.
const SYNCED_IN_GROUP: c_int = 1;

type Opaque = *mut c_void;

/// Where this thread is in a commit of the server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Any commit is a rollback's last step, or one of InnoDB's own transactions.
    Outside,
    Committing,
    /// The thread may commit for every session in its group.
    InBinlog,
}

/// A commit that the library has waited for, or has released early.
#[derive(Clone, Copy)]
struct Decided {
    /// InnoDB's log up to here is durable with the changes.
    lsn: u64,
    changes_count: u64,
}

static SYNC_ENGINES: Stock<unsafe extern "C" fn(bool) -> bool> = Stock::new();
static COMMIT_TRANSACTION: Stock<unsafe extern "C" fn(Session, bool, bool) -> c_int> = Stock::new();
static COMMIT_IN_BINLOG: Stock<unsafe extern "C" fn(Opaque, Session, bool, bool) -> c_int> = Stock::new();
static COMMIT_IN_INNODB: Stock<unsafe extern "C" fn(Opaque, Opaque)> = Stock::new();
static COMMIT_MINI_TRANSACTION: Stock<unsafe extern "C" fn(Opaque)> = Stock::new();
static WRITE_UP_TO: Stock<unsafe extern "C" fn(Opaque, u64, bool) -> usize> = Stock::new();
// SAFETY: the name of the symbol encodes its argument, which says whether to sync.
static WRITE_LOG: LazyLock<extern "C" fn(bool)> =
    LazyLock::new(|| unsafe { function(c"_Z24log_buffer_flush_to_diskb") });
// SAFETY: the name of the symbol encodes its argument.
static DURABILITY: LazyLock<unsafe extern "C" fn(Session) -> c_int> =
    LazyLock::new(|| unsafe { function(c"_Z27thd_get_durability_propertyPK3THD") });

thread_local! {
    static STAGE: Cell<Stage> = const { Cell::new(Stage::Outside) };
    /// The mini-transaction after which this thread waits, and the stage of its commit.
    static DECIDING: Cell<Option<(Opaque, Stage)>> = const { Cell::new(None) };
    /// The end of the log that this thread has last asked InnoDB to write.
    static WRITTEN_LSN: Cell<u64> = const { Cell::new(0) };
    static DECIDED: Cell<Option<Decided>> = const { Cell::new(None) };
}

/// Must run before MySQL's `main`.
pub(super) fn skip_syncs_before_the_binlog() -> io::Result<()> {
    LazyLock::force(&WRITE_LOG);
    // SAFETY: the process has one thread, and the name of the symbol encodes its argument.
    unsafe { SYNC_ENGINES.wrap(c"_Z13ha_flush_logsb", sync_engines) }
}

/// Must run before MySQL's `main`.
pub(super) fn install() -> io::Result<()> {
    LazyLock::force(&DURABILITY);
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        COMMIT_TRANSACTION.wrap(c"_Z15ha_commit_transP3THDbb", commit_transaction)?;
        COMMIT_IN_BINLOG.wrap(c"_ZN13MYSQL_BIN_LOG14ordered_commitEP3THDbb", commit_in_binlog)?;
        COMMIT_IN_INNODB.wrap(c"_Z14trx_commit_lowP5trx_tP5mtr_t", commit_in_innodb)?;
        COMMIT_MINI_TRANSACTION.wrap(c"_ZN5mtr_t6commitEv", commit_mini_transaction)?;
        WRITE_UP_TO.wrap(c"_Z15log_write_up_toR5log_tmb", write_up_to)
    }
}

/// Returns whether it has failed. A replica without a binlog of its own also syncs its groups here, and no other sync follows.
unsafe extern "C" fn sync_engines(is_for_group: bool) -> bool {
    // SAFETY: the argument is MySQL's, and the session is this thread's.
    unsafe {
        if !is_for_group || session().is_none_or(|session| (THD.skips_binlog)(session)) {
            return SYNC_ENGINES.get()(is_for_group);
        }
    }
    WRITE_LOG(false);
    false
}

unsafe extern "C" fn commit_transaction(session: Session, is_whole: bool, ignores_read_lock: bool) -> c_int {
    // SAFETY: the arguments are MySQL's.
    around_commit(is_whole, || unsafe {
        COMMIT_TRANSACTION.get()(session, is_whole, ignores_read_lock)
    })
}

/// Runs `commit`, and returns when that is durable. Unless it `is_whole`, it may only end a statement.
pub(super) fn around_commit(is_whole: bool, commit: impl FnOnce() -> c_int) -> c_int {
    let needed = dependencies::dependency();
    let (outer_stage, outer_decided) = (STAGE.replace(Stage::Committing), DECIDED.take());
    let error = commit();
    STAGE.set(outer_stage);
    let decided = DECIDED.replace(outer_decided);
    if let Some((instance, decided)) = instance().zip(decided) {
        instance.wait_for(decided.changes_count);
    }
    // A provisional transaction learns that everything it has seen is durable, even if it has changed nothing.
    if let Some(needed) = needed.filter(|_| is_whole || decided.is_some()) {
        dependencies::wait_for_others(needed);
    }
    dependencies::set_settled(decided.is_some());
    error
}

/// Returns after the commit of the transaction's group.
unsafe extern "C" fn commit_in_binlog(binlog: Opaque, session: Session, is_whole: bool, skips_engines: bool) -> c_int {
    let outer = STAGE.replace(Stage::InBinlog);
    // SAFETY: the arguments are MySQL's.
    let (error, changes_count) =
        groups::as_member_in_binlog(|| unsafe { COMMIT_IN_BINLOG.get()(binlog, session, is_whole, skips_engines) });
    STAGE.set(outer);
    instance().inspect(|instance| instance.wait_for(changes_count));
    DECIDED.set((outer == Stage::Committing).then_some(Decided { lsn: 0, changes_count }));
    error
}

/// Whether the server has prepared this thread's transaction for the binlog, or a replica orders its commit.
fn is_synced_in_group() -> bool {
    // SAFETY: the session is this thread's. The leader of a group takes the session of each transaction that it commits.
    session().is_some_and(|session| unsafe { DURABILITY(session) } == SYNCED_IN_GROUP)
}

/// A transaction without changes has no mini-transaction. The commit of one with a full-text index includes those of others.
unsafe extern "C" fn commit_in_innodb(transaction: Opaque, mini_transaction: Opaque) {
    let stage = STAGE.replace(Stage::Outside);
    let waits = !mini_transaction.is_null()
        && match stage {
            Stage::Outside => false,
            // Otherwise it has changed only temporary tables.
            Stage::Committing => dependencies::written() != Tables::NONE || dependencies::is_suspending(),
            Stage::InBinlog => !is_synced_in_group(),
        };
    let outer = DECIDING.replace(waits.then_some((mini_transaction, stage)));
    // SAFETY: the arguments are MySQL's.
    unsafe { COMMIT_IN_INNODB.get()(transaction, mini_transaction) };
    DECIDING.set(outer);
    STAGE.set(stage);
}

unsafe extern "C" fn commit_mini_transaction(mini_transaction: Opaque) {
    // SAFETY: the argument is MySQL's.
    unsafe { COMMIT_MINI_TRANSACTION.get()(mini_transaction) };
    if let Some((deciding, stage)) = DECIDING.get()
        && deciding == mini_transaction
        && let Some(instance) = instance()
    {
        DECIDING.set(None);
        WRITE_LOG(false);
        match stage {
            // The library does not know the tables of the other sessions in the group.
            Stage::InBinlog => instance.sync(),
            _ => decide(instance),
        }
    }
}

/// The thread holds no latch of InnoDB here.
fn decide(instance: &Instance) {
    let (lsn, changes_count) = (WRITTEN_LSN.get(), instance.changes_count());
    // A replica's next worker waits for its turn, which the server does not report as a lock wait.
    let awaited = is_synced_in_group().then(dependencies::written);
    awaited.iter().for_each(groups::begin_lock_wait);
    groups::as_member(|| groups::decide(instance));
    awaited.iter().for_each(groups::end_lock_wait);
    DECIDED.set(Some(Decided { lsn, changes_count }));
}

/// A sync of the file would also wait for the commits that have begun since.
unsafe extern "C" fn write_up_to(log: Opaque, lsn: u64, mut syncs: bool) -> usize {
    WRITTEN_LSN.set(lsn);
    if let Some((instance, decided)) = instance().zip(DECIDED.get())
        && syncs
        && lsn <= decided.lsn
    {
        instance.wait_for(decided.changes_count);
        syncs = false;
    }
    // SAFETY: the arguments are MySQL's.
    unsafe { WRITE_UP_TO.get()(log, lsn, syncs) }
}
