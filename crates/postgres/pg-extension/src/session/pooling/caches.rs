//! The backend's caches whose contents depend on the session that filled them, and their reset between two sessions.
//!
//! Compiled functions never pass to another session. Plans and simplified expressions do, but only while they are known to
//! follow from the catalog and from settings that both sessions have. Equal settings at the change do not prove that: a plan may have
//! been made under `SET LOCAL`, or may hold the result of a function that is only declared `IMMUTABLE`.
//!
//! Invariant: while the [`Exposure`] is `None`, the next session with the same settings would fill the caches with the same contents.
//!
//! Source: plancache.c, typcache.c (`TypeCacheConstrCallback`), relcache.c (`RelIdCacheEnt`), partcache.c, ts_cache.c, pl_comp.c
//! (`plpgsql_compile`) of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::c_int;

use super::libraries;
use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Datum, Oid, SysCacheIdentifier};
use crate::server::contexts;
use crate::version::caches::{FUNCTION_TABLE, FunctionEntry, HAS_SQL_FUNCTIONS, forget_text_search_configuration};

/// What the caches may have absorbed since their last reset. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exposure {
    None,
    /// Other settings than the current ones, an earlier meaning of a name, or the time of day.
    Environment,
    /// The result or the body of a user's function.
    Function,
}

/// A new row in one of these can hide an object later in the search path, for which PostgreSQL invalidates no plan.
const NAME_CACHES: [SysCacheIdentifier::Type; 7] = [
    SysCacheIdentifier::RELNAMENSP,
    SysCacheIdentifier::PROCNAMEARGSNSP,
    SysCacheIdentifier::TYPENAMENSP,
    SysCacheIdentifier::COLLNAMEENCNSP,
    SysCacheIdentifier::CASTSOURCETARGET,
    SysCacheIdentifier::TSCONFIGNAMENSP,
    SysCacheIdentifier::TSDICTNAMENSP,
];

/// PostgreSQL's `RelIdCacheEnt`.
#[repr(C)]
struct RelationEntry {
    id: Oid,
    relation: pg_sys::Relation,
}

/// The beginning of `PartitionKeyData` (partcache.h). The first word has the strategy and the number of columns.
#[repr(C)]
struct PartitionKey {
    header: u64,
    columns: *mut i16,
    expressions: *mut pg_sys::List,
}

thread_local! {
    static EXPOSURE: Cell<Exposure> = const { Cell::new(Exposure::None) };
    /// The session may be using plans that an earlier one has made.
    static HAS_INHERITED: Cell<bool> = const { Cell::new(false) };
    /// When the configuration files were read, as of the last change of sessions.
    static RELOADED_AT: Cell<pg_sys::TimestampTz> = const { Cell::new(0) };
}

/// Runs in the postmaster.
pub(super) fn install() {
    for cache in NAME_CACHES {
        // SAFETY: fills a static array that backends inherit; the library is never unloaded.
        unsafe { pg_sys::CacheRegisterSyscacheCallback(cache as c_int, Some(on_catalog_change), Datum::null()) };
    }
}

/// An idle backend hears of a change only in its next transaction, when the next session already has its plans.
#[pg_guard]
unsafe extern "C-unwind" fn on_catalog_change(_argument: Datum, _cache: c_int, _hash: u32) {
    expose(Exposure::Environment);
    if HAS_INHERITED.take() {
        // SAFETY: PostgreSQL's own callback does the same (`PlanCacheSysCallback`).
        unsafe { pg_sys::ResetPlanCache() };
    }
}

pub(super) fn exposure() -> Exposure {
    EXPOSURE.get()
}

pub(super) fn expose(exposure: Exposure) {
    EXPOSURE.set(EXPOSURE.get().max(exposure));
}

/// Resets what no two sessions share, outside of a transaction. Returns whether anything was lost that is expensive to rebuild.
pub(super) fn leave_session() -> bool {
    libraries::forget_interrupt();
    let had_functions = (HAS_SQL_FUNCTIONS || libraries::has_plpgsql()) && invalidate_functions();
    libraries::close_foreign_connections() || had_functions
}

/// Resets what the next session cannot share with the last one, before its first request. Returns the same as [`leave_session`].
pub(super) fn enter_session(has_same_settings: bool) -> bool {
    // SAFETY: plain variables of this process.
    let (reloaded_at, will_reload) = unsafe { (pg_sys::PgReloadTime, pg_sys::ConfigReloadPending != 0) };
    if RELOADED_AT.replace(reloaded_at) != reloaded_at || will_reload || !has_same_settings {
        expose(Exposure::Environment);
    }
    let exposure = EXPOSURE.replace(Exposure::None);
    HAS_INHERITED.set(exposure == Exposure::None);
    if exposure == Exposure::None {
        return false;
    }
    if exposure == Exposure::Function {
        invalidate_relation_expressions();
    }
    invalidate_text_search();
    // SAFETY: both only mark entries as invalid: domain constraints; then all saved plans and PL/pgSQL's cast expressions.
    unsafe {
        pg_sys::CallSyscacheCallbacks(SysCacheIdentifier::CONSTROID as c_int, 0);
        pg_sys::ResetPlanCache();
    }
    reset_plan_choices()
}

/// Makes each function look as if it had been replaced, so that its next call frees it and compiles it again.
fn invalidate_functions() -> bool {
    let mut had_any = false;
    for entry in contexts::entries_of::<FunctionEntry>(FUNCTION_TABLE) {
        // SAFETY: each entry has its function, and none is running. No row of `pg_proc` has the line number 0.
        had_any |= unsafe { std::mem::take(&mut (*(*entry).function).fn_tid.ip_posid) } != 0;
    }
    had_any
}

/// Drops the relations that have simplified index expressions, index predicates or partition keys.
fn invalidate_relation_expressions() {
    // SAFETY: no relation is open, so an invalidation frees its own entry and no other, without a look at the catalog.
    unsafe {
        for entry in contexts::entries_of::<RelationEntry>(c"Relcache by OID") {
            let relation = &*(*entry).relation;
            let key = relation
                .rd_partkey
                .cast::<PartitionKey>()
                .as_ref()
                .map(|key| key.expressions);
            let mut lists = [relation.rd_indexprs, relation.rd_indpred, relation.rd_partcheck]
                .into_iter()
                .chain(key);
            if lists.any(|list| !list.is_null()) {
                pg_sys::RelationCacheInvalidateEntry((*entry).id);
            }
        }
    }
}

/// The default configuration and the subdictionary of a thesaurus are found through the search path.
fn invalidate_text_search() {
    forget_text_search_configuration();
    // SAFETY: the table has such entries, which are only marked as invalid.
    unsafe {
        for entry in contexts::entries_of::<pg_sys::TSDictionaryCacheEntry>(c"Tsearch dictionary cache") {
            (*entry).isvalid &= (*entry).lexizeOid.to_u32() != pg_sys::F_THESAURUS_LEXIZE;
        }
    }
}

/// Forgets the costs by which prepared statements choose between custom and generic plans. Returns whether there are any statements.
fn reset_plan_choices() -> bool {
    let statements = contexts::entries_of::<pg_sys::PreparedStatement>(c"Prepared Queries");
    for &statement in &statements {
        // SAFETY: each statement has its source. The values are those of `CreateCachedPlan`.
        let source = unsafe { &mut *(*statement).plansource };
        (source.generic_cost, source.total_custom_cost) = (-1.0, 0.0);
        (source.num_generic_plans, source.num_custom_plans) = (0, 0);
    }
    !statements.is_empty()
}
