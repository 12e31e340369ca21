//! Each session has its own generator for `random()` and its variants, so none can predict or repeat another's numbers.
//!
//! After `setseed` the generator's state moves with the session. Any other generator starts from 128 new random bits on each backend,
//! when it is first used there.
//!
//! Source: float.c (`drandom`, `setseed`), variable.c (`assign_random_seed`) of PostgreSQL 15.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::OnceLock;

use pg_session::{Change, Topic};
use rustix::rand::{GetRandomFlags, getrandom};

use super::attachment;
use crate::binding::guarded;
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, PGFunction, pg_prng_state};
use crate::configuration::settings;
use crate::server::builtin_functions::{self, Function};
use crate::server::errors;
use crate::server::process_local::ProcessLocal;
use crate::version::random::FUNCTIONS;

// Without the guard of the binding: these raise no errors.
unsafe extern "C" {
    safe fn pg_prng_fseed(state: &mut pg_prng_state, seed: f64);
    safe fn pg_prng_seed_check(state: &mut pg_prng_state) -> bool;
}

#[derive(Clone, Copy)]
struct Generator {
    state: pg_prng_state,
    /// The session has chosen the seed.
    is_seeded: bool,
}

/// There is one for each of the `FUNCTIONS` of the latest version.
const REPLACEMENTS: [Function; 5] = [draw::<0>, draw::<1>, draw::<2>, draw::<3>, draw::<4>];
const _: () = assert!(FUNCTIONS.len() <= REPLACEMENTS.len());

static STOCK_DRAWS: OnceLock<[PGFunction; FUNCTIONS.len()]> = OnceLock::new();
static STOCK_SETSEED: OnceLock<[PGFunction; 1]> = OnceLock::new();
static STOCK_ASSIGN: OnceLock<pg_sys::GucRealAssignHook> = OnceLock::new();

/// `None` until the session uses it on this backend.
static GENERATOR: ProcessLocal<Cell<Option<Generator>>> = ProcessLocal(Cell::new(None));
/// The journal lacks the current state of a seeded generator.
static IS_UNSAVED: ProcessLocal<Cell<bool>> = ProcessLocal(Cell::new(false));
/// PostgreSQL's general generator as the session found it.
static GLOBAL_AT_START: ProcessLocal<Cell<[u8; 16]>> = ProcessLocal(Cell::new([0; 16]));

/// Runs in the postmaster.
pub(super) fn install() {
    STOCK_DRAWS
        .get_or_init(|| builtin_functions::replace(std::array::from_fn(|at| (FUNCTIONS[at].0, REPLACEMENTS[at]))));
    STOCK_SETSEED.get_or_init(|| builtin_functions::replace([(c"setseed", setseed)]));
    // SAFETY: PostgreSQL's own settings, of which `seed` is a real number; this is the postmaster with its one thread.
    STOCK_ASSIGN.get_or_init(|| unsafe {
        let seed = settings::find(c"seed")
            .expect("PostgreSQL has this setting")
            .cast::<pg_sys::config_real>();
        (*seed).assign_hook.replace(assign_seed)
    });
}

fn stock<const COUNT: usize>(functions: &OnceLock<[PGFunction; COUNT]>, at: usize) -> Function {
    functions.get().and_then(|stock| stock[at]).expect("it was replaced")
}

/// An error of PostgreSQL's function passes over this frame, and the next two, as it was raised.
unsafe extern "C-unwind" fn draw<const AT: usize>(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call of the strict function that this one replaces.
    unsafe {
        if let Some(mut generator) = GENERATOR.get().or_else(|| guarded(load))
            && let Some(result) = FUNCTIONS[AT].1(&mut generator.state, (*call).args.as_ptr())
        {
            keep(generator);
            return result;
        }
        stock(&STOCK_DRAWS, AT)(call)
    }
}

unsafe extern "C-unwind" fn setseed(call: FunctionCallInfo) -> Datum {
    // SAFETY: PostgreSQL's call, with one argument that is not null.
    unsafe {
        let seed = f64::from_bits((*(*call).args.as_ptr()).value.value() as u64);
        if try_seed(seed) {
            Datum::null()
        } else {
            stock(&STOCK_SETSEED, 0)(call)
        }
    }
}

/// `SET seed` calls PostgreSQL's `setseed` directly.
unsafe extern "C-unwind" fn assign_seed(seed: f64, extra: *mut c_void) {
    // SAFETY: `extra` is the flag of `check_random_seed`, which says that the seed is still to be applied.
    unsafe {
        let is_due = extra.cast::<c_int>();
        if *is_due != 0 && try_seed(seed) {
            *is_due = 0;
        }
        STOCK_ASSIGN.get().copied().flatten().expect("it was replaced")(seed, extra);
    }
}

/// Returns `false` where PostgreSQL's own function is needed: for the error of a bad seed, and in a process that is not pooled.
fn try_seed(seed: f64) -> bool {
    let is_ours = (-1.0..=1.0).contains(&seed) && attachment::with(|_| ()).is_some();
    if is_ours {
        let mut state = pg_prng_state::default();
        pg_prng_fseed(&mut state, seed);
        keep(Generator { state, is_seeded: true });
    }
    is_ours
}

fn keep(generator: Generator) {
    GENERATOR.set(Some(generator));
    IS_UNSAVED.set(generator.is_seeded);
}

/// The session's generator; `None` in a process that is not pooled.
fn load() -> Option<Generator> {
    let saved = attachment::with(|attachment| {
        attachment
            .shared_state
            .session()
            .get(Topic::Random, &[])?
            .first_chunk()
            .copied()
    })?;
    Some(Generator {
        state: saved.map_or_else(unpredictable, decode),
        is_seeded: saved.is_some(),
    })
}

/// Writes the state of a seeded generator to the journal, before a commit and before `ReadyForQuery`.
pub(super) fn save() {
    if IS_UNSAVED.take()
        && let Some(generator) = GENERATOR.get()
    {
        attachment::with(|attachment| {
            attachment
                .shared_state
                .note(Change::Set(Topic::Random, &[], &encode(generator.state)))
        });
    }
}

/// A request that ended with its server may have committed the numbers that the saved state would give next.
pub(super) fn forget_seed() {
    attachment::with(|attachment| attachment.shared_state.note(Change::Clear(Topic::Random)));
}

/// Drops the session's generator. Reseeds the one behind `TABLESAMPLE` and `normal_rand` if the session has drawn from it.
pub(super) fn leave_session() {
    GENERATOR.set(None);
    // SAFETY: a plain variable of this process.
    unsafe {
        if encode(pg_sys::pg_global_prng_state) != GLOBAL_AT_START.get() {
            pg_sys::pg_global_prng_state = unpredictable();
            GLOBAL_AT_START.set(encode(pg_sys::pg_global_prng_state));
        }
    }
}

fn unpredictable() -> pg_prng_state {
    let mut bytes = [0; 16];
    if let Err(error) = getrandom(&mut bytes, GetRandomFlags::empty()) {
        errors::die(format!("cannot seed the random number generator: {error}"), "");
    }
    let mut state = decode(bytes);
    pg_prng_seed_check(&mut state);
    state
}

fn encode(state: pg_prng_state) -> [u8; 16] {
    (u128::from(state.s1) << 64 | u128::from(state.s0)).to_le_bytes()
}

fn decode(bytes: [u8; 16]) -> pg_prng_state {
    let both = u128::from_le_bytes(bytes);
    pg_prng_state {
        s0: both as u64,
        s1: (both >> 64) as u64,
    }
}
