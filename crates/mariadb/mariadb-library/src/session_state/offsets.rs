//! Finds the fields of MariaDB's `THD` for which it exports no accessor. Their places differ between builds, so none is assumed.
//!
//! Source: sql_class.h, item_func.cc and include/hash.h of MariaDB 10.11.

use std::ffi::{CStr, c_void};
use std::ptr::null_mut;

use crate::symbols::{try_find, try_function};
use crate::thd::{self, PROBE_MARK, PROBE_WORDS};

/// The size of a `HASH`, and the places of `blength`, `records` and `get_key` in it. With a key function, it begins with two zeros.
const HASH_WORDS: usize = 16;
const BUCKETS: usize = 2;
const RECORDS: usize = 3;
const KEY_FUNCTION: usize = 12;

/// MariaDB's `THD`, as an array of words.
pub(super) type Thd = *mut u64;

/// Indexes of words.
pub(super) struct Offsets {
    /// In the order of [`innodb_session::Results`].
    pub(super) results: [usize; 5],
    /// These count the entries of hash tables.
    pub(super) user_variables: usize,
    pub(super) sequences: usize,
    pub(super) named_statements: usize,
}

impl Offsets {
    /// # Safety
    /// `session` must be this thread's. `last_insert_id` must follow no pointer of the session that it gets.
    pub(super) unsafe fn find(session: Thd, last_insert_id: impl Fn(Thd) -> u64) -> Option<Offsets> {
        let mut probe = vec![0; PROBE_WORDS];
        // SAFETY: the symbols have these types. The getters read one field of the current session, and not their item. Without session
        // tracking the setter writes one field. The search stays before that field, so it stays in the session.
        unsafe {
            let set_current = try_function::<unsafe extern "C" fn(Thd)>(c"_Z15set_current_thdP3THD").ok()?;
            let get = |name: &CStr| {
                let getter = try_function::<unsafe extern "C" fn(*mut c_void) -> u64>(name).ok()?;
                thd::probe(|fake| {
                    set_current(fake.cast());
                    let value = getter(null_mut());
                    set_current(session);
                    value
                })
            };
            let [found_rows, row_count] = [
                c"_ZN20Item_func_found_rows7val_intEv",
                c"_ZN19Item_func_row_count7val_intEv",
            ]
            .map(get);
            let insert_id = thd::probe(|fake| last_insert_id(fake.cast()));

            try_function::<unsafe extern "C" fn(Thd, &[u64; 2])>(c"_ZN3THD20set_last_commit_gtidER8rpl_gtid").ok()?(
                probe.as_mut_ptr(),
                &[PROBE_MARK, 0],
            );
            let gtid = probe.iter().position(|word| *word == PROBE_MARK)?;

            // A `Statement_map` begins with its table by ID and its table by name.
            try_function::<unsafe extern "C" fn(Thd)>(c"_ZN13Statement_mapC1Ev").ok()?(probe.as_mut_ptr());
            let name_function = probe[HASH_WORDS + KEY_FUNCTION];
            try_function::<unsafe extern "C" fn(Thd)>(c"_ZN13Statement_mapD1Ev").ok()?(probe.as_mut_ptr());

            let index = |found: Option<usize>| found.filter(|index| *index < gtid);
            let table = |key_function: u64| {
                // The uninitialized parts of a session may hold the freed tables of an earlier one, which have no buckets.
                let word = |at: usize| session.add(at).read_volatile();
                let is_table = |at: &usize| {
                    word(at + KEY_FUNCTION) == key_function
                        && [word(*at), word(at + 1)] == [0, 0]
                        && word(at + BUCKETS).is_power_of_two()
                };
                let found = Vec::from_iter((0..gtid.saturating_sub(KEY_FUNCTION)).filter(is_table));
                (found.len() == 1).then(|| found[0] + RECORDS)
            };
            Some(Offsets {
                results: [index(insert_id)?, index(found_rows)?, index(row_count)?, gtid, gtid + 1],
                user_variables: table(try_find::<()>(c"get_var_key").ok()?.addr() as u64)?,
                sequences: table(try_find::<()>(c"get_sequence_last_key").ok()?.addr() as u64)?,
                named_statements: table(name_function)?,
            })
        }
    }
}
