//! Collects the keys of a hash join while PostgreSQL builds its table.
//!
//! The Hash node evaluates its keys in order, once for each inner row of any batch. A wrapper around each of
//! these expressions sees the values, so nothing is evaluated twice. If one expression evaluates all keys, their wrappers nest.
//!
//! Under Parallel Hash, all participants set bits in the same shared memory. The join's build barrier orders their writes before the
//! first outer row of any participant, including a worker that starts after the build.

use std::cell::{Cell, OnceCell, RefCell};
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;

use pg_scan::bloom::{self, BloomFilter, Builder, JoinEstimate, KeyHash};

use super::keys::Key;
use crate::binding::give_to_context;
use crate::binding::pg_sys::{self, Datum, ExprState, HashJoinState, HashState, PlanState};
use crate::query::eligibility;
use crate::version::executor::{self, HashKey};

/// Added to a join's node ID, this identifies its filter in the table of contents. PostgreSQL's keys begin with 0, D, E or F.
const SHARED_KEY_BASE: u64 = 0xB100_F117_0000_0000;

/// The filter of one hash join. It is used only while the join's executor exists.
pub struct Collector {
    join: *mut HashJoinState,
    hash: *mut HashState,
    is_parallel: bool,
    /// Under Parallel Hash only the leader's opinion counts, because a filter needs the keys of every participant.
    is_wanted: bool,
    words_count: usize,
    private_words: OnceCell<Box<[AtomicU64]>>,
    shared_words: Cell<Option<NonNull<AtomicU64>>>,
    shared_key: u64,
    /// The scan that manages the shared memory.
    host: OnceCell<*mut PlanState>,
    /// The hash of the current row's keys so far, or `None` after a NULL.
    row: Cell<Option<KeyHash>>,
    progress: RefCell<Progress>,
}

enum Progress {
    Collecting,
    /// There is no filter if the table has too many keys.
    Finished(Option<BloomFilter>),
}

/// Takes the place of a key's expression in the Hash node.
#[repr(C)]
struct KeyWrapper {
    base: ExprState,
    original: *mut ExprState,
    /// See [`HashKey::value`].
    value: Option<*const pg_sys::NullableDatum>,
    key: Key,
    is_first: bool,
    is_last: bool,
    collector: Rc<Collector>,
}

impl Collector {
    /// Starts to observe a join.
    ///
    /// # Safety
    /// The join must be initialized, and must not have run. `keys` must be at least one of its keys, in its order.
    pub unsafe fn install(join: *mut HashJoinState, keys: &[Key]) -> Rc<Collector> {
        // SAFETY: the inner child of a hash join is a Hash node with one expression for each clause. The wrappers live in the same
        // memory context as that node.
        unsafe {
            let (plan, hash) = (&*(*join).js.ps.plan, (*join).js.ps.righttree.cast::<HashState>());
            let hash_plan = &*(*hash).ps.plan.cast::<pg_sys::Hash>();
            let estimate = JoinEstimate {
                inner_rows: hash_plan.plan.plan_rows,
                outer_rows: (*plan.lefttree).plan_rows,
                joined_rows: plan.plan_rows,
                // A worker receives the estimates rounded in this way (`_outHash`), and must arrive at the leader's size.
                table_rows: hash_plan.rows_total.max(hash_plan.plan.plan_rows).round_ties_even(),
            };
            let collector = Rc::new(Collector {
                join,
                hash,
                is_parallel: plan.parallel_aware,
                is_wanted: eligibility::is_forced() || estimate.favors_filter(),
                words_count: bloom::builder_words_count(estimate.table_rows),
                private_words: OnceCell::new(),
                shared_words: Cell::new(None),
                shared_key: SHARED_KEY_BASE | u64::from(plan.plan_node_id.cast_unsigned()),
                host: OnceCell::new(),
                row: Cell::new(None),
                progress: RefCell::new(Progress::Collecting),
            });
            let memory = (*(*join).js.ps.state).es_query_cxt;
            for (index, &key) in keys.iter().enumerate() {
                let HashKey { expression, value } = executor::hash_key(hash, key.position);
                let original = *expression;
                let wrapper = KeyWrapper {
                    base: ExprState {
                        evalfunc: Some(evaluate_key),
                        ..*original
                    },
                    original,
                    value,
                    key,
                    is_first: index == 0,
                    is_last: index + 1 == keys.len(),
                    collector: Rc::clone(&collector),
                };
                *expression = give_to_context(memory, wrapper).cast();
            }
            collector
        }
    }

    /// The filter, if the table is built. The join must be fetching an outer row: `ExecHashJoinImpl` does that either before it
    /// creates the table or after it has filled it.
    pub fn filter(&self) -> Option<BloomFilter> {
        // SAFETY: the join's executor exists.
        if unsafe { (*self.join).hj_HashTable.is_null() } {
            return None;
        }
        if let Progress::Finished(filter) = &*self.progress.borrow() {
            return filter.clone();
        }
        let filter = self.builder().and_then(Builder::finish);
        self.progress.replace(Progress::Finished(filter.clone()));
        filter
    }

    /// Whether this scan manages the shared memory. The first one that asks does, if the join is parallel.
    pub fn accept_host(&self, scan: *mut PlanState) -> bool {
        self.is_parallel && *self.host.get_or_init(|| scan) == scan
    }

    /// Follows the macros `shm_toc_estimate_chunk` and `shm_toc_estimate_keys`. The size is a multiple of their alignment.
    pub fn estimate_shared(&self, estimator: &mut pg_sys::shm_toc_estimator) {
        if self.is_wanted {
            estimator.space_for_chunks += self.words_count * size_of::<AtomicU64>();
            estimator.number_of_keys += 1;
        }
    }

    /// Allocates the shared filter in the leader.
    ///
    /// # Safety
    /// `contents` must be that of the join's parallel context, whose workers have not started.
    pub unsafe fn create_shared(&self, contents: *mut pg_sys::shm_toc) {
        if !self.is_wanted {
            return;
        }
        // SAFETY: `estimate_shared` has reserved the chunk and its key, and chunks are aligned for atomics.
        unsafe {
            let words =
                pg_sys::shm_toc_allocate(contents, self.words_count * size_of::<AtomicU64>()).cast::<AtomicU64>();
            words.write_bytes(0, self.words_count);
            pg_sys::shm_toc_insert(contents, self.shared_key, words.cast());
            self.shared_words.set(NonNull::new(words));
        }
        self.progress.replace(Progress::Collecting);
    }

    /// Empties the shared filter before a Gather node starts its workers again.
    pub fn reset_shared(&self) {
        if self.is_table_shared()
            && let Some(builder) = self.builder()
        {
            builder.clear();
            self.progress.replace(Progress::Collecting);
        }
    }

    /// Finds the shared filter in a worker, if the leader has created one.
    ///
    /// # Safety
    /// `contents` must be that of the worker's segment.
    pub unsafe fn attach_shared(&self, contents: *mut pg_sys::shm_toc) {
        // SAFETY: the table is valid, and a missing key gives null.
        let words = unsafe { pg_sys::shm_toc_lookup(contents, self.shared_key, true) };
        self.shared_words.set(NonNull::new(words.cast()));
    }

    /// A parallel join builds a private table when its plan runs without shared memory, as it does for a partial fetch.
    fn is_table_shared(&self) -> bool {
        // SAFETY: the join's executor exists.
        unsafe { !(*self.hash).parallel_state.is_null() }
    }

    fn builder(&self) -> Option<Builder<'_>> {
        if !self.is_table_shared() {
            let words = || self.private_words.get_or_init(|| bloom::empty_words(self.words_count));
            return self.is_wanted.then(|| Builder::new(words()));
        }
        let words = self.shared_words.get()?;
        // SAFETY: the words are in the same segment as the join's own shared state, so they are mapped whenever the join runs. Every
        // process derives their number from the same estimate.
        Some(Builder::new(unsafe {
            std::slice::from_raw_parts(words.as_ptr(), self.words_count)
        }))
    }

    /// A key after a finished filter starts a rebuild. If no scan has asked since the previous build, its keys stay, which is harmless.
    fn insert(&self, builder: Builder<'_>, key: KeyHash) {
        let mut progress = self.progress.borrow_mut();
        if let Progress::Finished(_) = *progress {
            *progress = Progress::Collecting;
            if !self.is_table_shared() {
                builder.clear();
            }
        }
        builder.insert(key);
    }
}

/// This frame has no guard and no destructor, so that an error of the expression keeps all its fields (see `process_utility`).
unsafe extern "C-unwind" fn evaluate_key(
    state: *mut ExprState,
    context: *mut pg_sys::ExprContext,
    is_null: *mut bool,
) -> Datum {
    // SAFETY: only a `KeyWrapper` has this function, and `ExecInitExpr` gives every expression one. The datum has the type of the
    // key's inner operand, and the caller has switched to the memory context of one row.
    unsafe {
        let KeyWrapper {
            original,
            value,
            key,
            is_first,
            is_last,
            ref collector,
            ..
        } = *state.cast::<KeyWrapper>();
        let mut datum = (*original).evalfunc.unwrap_unchecked()(original, context, is_null);
        if let Some(builder) = collector.builder() {
            let earlier = if is_first {
                Some(KeyHash::EMPTY)
            } else {
                collector.row.get()
            };
            let mut argument = value.map(|value| *value);
            let (operand, is_missing) = match &mut argument {
                Some(argument) => (&mut argument.value, *is_null || argument.isnull),
                None => (&mut datum, *is_null),
            };
            match earlier
                .filter(|_| !is_missing)
                .map(|hash| key.hash_inner(hash, operand))
            {
                Some(hash) if is_last => collector.insert(builder, hash),
                hash => collector.row.set(hash),
            }
        }
        datum
    }
}
