//! Sequences that never repeat a value. Galera would replicate a reservation only with the transaction that has made it, after its
//! values are in use. Here every writer makes each reservation, in total order, and only the one that has asked keeps the values.
//!
//! Invariant: at each position of that order, a sequence's row is the same on all writers, and at most one has cached values.
//!
//! Source: sql_sequence.h and sql_sequence.cc of MariaDB 10.11 and 11.8.

use std::cell::Cell;
use std::ffi::c_int;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use innodb_library::replication::identifier;

use super::total_order::{self, Failure};
use crate::instance::locked;
use crate::patches::Stock;
use crate::symbols::function;
use crate::tables::{self, Share};
use crate::thd::{Session, THD, is_galera_applier, raise};
use crate::{audit, calls, series};

/// The words of a `sequence_definition`, with which a `SEQUENCE` begins.
type Sequence = i64;

/// The indexes of those words. The first one is the end of the reserved values.
struct Layout {
    increment: usize,
    cache: usize,
    /// The word whose fifth byte says that the values are unsigned.
    value_type: Option<usize>,
    real_increment: usize,
    next_free_value: usize,
}

const V10_11: Layout = Layout {
    increment: 4,
    cache: 5,
    value_type: None,
    real_increment: 9,
    next_free_value: 10,
};
const V11_8: Layout = Layout {
    increment: 10,
    cache: 11,
    value_type: Some(17),
    real_increment: 18,
    next_free_value: 19,
};
/// A definition has fewer words than this.
const WORDS_MAX: usize = 64;

/// A `TABLE`, whose first word is its share.
type Table = *const *const Share;

static NEXT_VALUE: Stock<unsafe extern "C" fn(*mut Sequence, Table, bool, *mut c_int) -> i64> = Stock::new();
static SET_VALUE: Stock<unsafe extern "C" fn(*mut Sequence, Table, i64, u64, bool) -> c_int> = Stock::new();
static CHECK_DEFINITION: Stock<unsafe extern "C" fn(Session, usize, bool) -> bool> = Stock::new();

/// Held while any sequence's cached values are examined or changed.
static CACHES: Mutex<()> = Mutex::new(());
/// Held during a reservation, before [`CACHES`]. Each reservation discards the values of the one before it.
static RESERVING: Mutex<()> = Mutex::new(());
static RESERVATIONS_COUNT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// What this thread's last call in the total order has returned.
    static RESULT: Cell<Option<i64>> = const { Cell::new(None) };
}

pub(super) fn install() -> io::Result<()> {
    let (mut probe, layout) = ([0; WORDS_MAX], layout());
    (probe[0], probe[layout.increment]) = (7, 3);
    // SAFETY: this runs before `main`, and the names of the symbols encode these types.
    unsafe {
        discard_cache(probe.as_mut_ptr());
        if (probe[layout.real_increment], probe[layout.next_free_value]) != (3, 7) {
            return Err(io::Error::other("it keeps sequences in an unknown way"));
        }
        NEXT_VALUE.wrap(c"_ZN8SEQUENCE10next_valueEP5TABLEbPi", next_value)?;
        SET_VALUE.wrap(c"_ZN8SEQUENCE9set_valueEP5TABLExyb", set_value)?;
        CHECK_DEFINITION.wrap(
            c"_Z20wsrep_check_sequenceP3THDPK19sequence_definitionb",
            check_definition,
        )
    }
}

fn layout() -> &'static Layout {
    series::choose(&V10_11, &V11_8)
}

/// A value as the sequence's type has it.
unsafe fn typed(sequence: *const Sequence, value: i64) -> i128 {
    // SAFETY: the sequence is open.
    let is_unsigned = |word| unsafe { *sequence.add(word) }.to_le_bytes()[4] != 0;
    match layout().value_type.is_some_and(is_unsigned) {
        true => value.cast_unsigned().into(),
        false => value.into(),
    }
}

unsafe fn has_cached_value(sequence: *const Sequence) -> bool {
    // SAFETY: the sequence is open.
    unsafe {
        let [end, next] = [0, layout().next_free_value].map(|word| typed(sequence, *sequence.add(word)));
        end.cmp(&next) == (*sequence.add(layout().real_increment)).cmp(&0)
    }
}

/// Without the definition, the server checks the engine but does not insist on `INCREMENT BY 0`.
unsafe extern "C" fn check_definition(session: Session, _: usize, names_engine: bool) -> bool {
    // SAFETY: the arguments are MariaDB's, and the definition may be null.
    unsafe { CHECK_DEFINITION.get()(session, 0, names_engine) }
}

unsafe extern "C" fn next_value(sequence: *mut Sequence, table: Table, has_cycled: bool, error: *mut c_int) -> i64 {
    let session = (THD.current)();
    // SAFETY: the arguments are MariaDB's. The fields change only under `CACHES`, or while no other statement uses the sequence.
    unsafe {
        let stock = || NEXT_VALUE.get()(sequence, table, has_cycled, error);
        if has_cycled || (**table).is_temporary() {
            return stock();
        }
        if (THD.is_in_total_order)(session) {
            return in_order(sequence, session, || {
                // An `ALTER TABLE` that takes values is unrepeatable, and so needs no reservation for each.
                if audit::IS_INTERNAL.get() || is_galera_applier(session) {
                    discard_cache(sequence);
                }
                stock()
            });
        }
        loop {
            let (seen_count, caches) = (RESERVATIONS_COUNT.load(SeqCst), locked(&CACHES));
            if has_cached_value(sequence) {
                return stock();
            }
            let seen_count = (1 < *sequence.add(layout().cache)).then_some(seen_count);
            drop(caches);
            match on_all_writers(format!("SET @value = NEXTVAL({})", name(table, session)), seen_count) {
                Ok(None) => {}
                outcome => {
                    *error = c_int::from(outcome.is_err());
                    return outcome.ok().flatten().unwrap_or(0);
                }
            }
        }
    }
}

unsafe extern "C" fn set_value(sequence: *mut Sequence, table: Table, value: i64, round: u64, is_used: bool) -> c_int {
    let session = (THD.current)();
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        let stock = || SET_VALUE.get()(sequence, table, value, round, is_used);
        if (**table).is_temporary() {
            return stock();
        }
        if (THD.is_in_total_order)(session) {
            return in_order(sequence, session, || stock().into()) as c_int;
        }
        let statement = format!(
            "SET @value = SETVAL({}, {}, {is_used}, {round})",
            name(table, session),
            typed(sequence, value)
        );
        on_all_writers(statement, None)
            .ok()
            .flatten()
            .map_or(1, |result| result as c_int)
    }
}

/// Returns `None` without running the statement if there has been a reservation since `seen_count`. A failure is also raised.
fn on_all_writers(statement: String, seen_count: Option<u64>) -> Result<Option<i64>, Failure> {
    let outcome = total_order::in_session(move |run| {
        let _reserving = locked(&RESERVING);
        if seen_count.is_some_and(|count| count != RESERVATIONS_COUNT.load(SeqCst)) {
            return Ok(None);
        }
        run(&statement)?;
        RESERVATIONS_COUNT.fetch_add(1, SeqCst);
        Ok(Some(RESULT.take().unwrap_or_else(|| {
            calls::end("this MariaDB advances sequences in an unknown way")
        })))
    });
    outcome.inspect_err(|(number, message)| raise(*number, message))
}

unsafe fn in_order(sequence: *mut Sequence, session: Session, advance: impl FnOnce() -> i64) -> i64 {
    let _caches = locked(&CACHES);
    let result = advance();
    RESULT.set(Some(result));
    // SAFETY: the sequence is open, and the session is this thread's.
    unsafe {
        if is_galera_applier(session) {
            discard_cache(sequence);
        }
    }
    result
}

unsafe fn discard_cache(sequence: *mut Sequence) {
    type Adjust = unsafe extern "C" fn(*mut Sequence, i64);
    // SAFETY: the name of the symbol encodes this type.
    unsafe { function::<Adjust>(c"_ZN19sequence_definition13adjust_valuesEx")(sequence, *sequence) }
}

unsafe fn name(table: Table, session: Session) -> String {
    // SAFETY: the table is open and not temporary, and the session is this thread's.
    unsafe { tables::names_of_share(*table, session) }
        .map(|name| identifier(&name.to_string_lossy()))
        .join(".")
}
