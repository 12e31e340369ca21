//! The SQL functions that draw from the generator of `setseed`, for `builtin_functions::replace`.
//!
//! Source: float.c of PostgreSQL 15 and 16, pseudorandomfuncs.c of 17 and 18.

use std::ffi::CStr;

use crate::binding::pg_sys::{Datum, NullableDatum, pg_prng_state};

/// Computes a function's result from its arguments, of which none is null. `None`: PostgreSQL's own function has the error for them.
/// An error may also pass over the caller's frame.
pub type Draw = unsafe fn(&mut pg_prng_state, *const NullableDatum) -> Option<Datum>;

/// Each C function's name, and its equivalent for any generator.
pub const FUNCTIONS: &[(&CStr, Draw)] = &[
    (c"drandom", uniform),
    #[cfg(since_16)]
    (c"drandom_normal", normal),
    #[cfg(since_17)]
    (c"int4random", integer::<32>),
    #[cfg(since_17)]
    (c"int8random", integer::<64>),
    #[cfg(since_17)]
    (c"numeric_random", numeric),
];

// Without the guard of the binding, because they are called for each row.
unsafe extern "C-unwind" {
    safe fn pg_prng_double(state: &mut pg_prng_state) -> f64;
    #[cfg(since_16)]
    safe fn pg_prng_double_normal(state: &mut pg_prng_state) -> f64;
    #[cfg(since_17)]
    safe fn pg_prng_int64_range(state: &mut pg_prng_state, min: i64, max: i64) -> i64;
    #[cfg(since_17)]
    fn pg_detoast_datum(value: *mut crate::binding::pg_sys::varlena) -> *mut crate::binding::pg_sys::varlena;
    #[cfg(since_17)]
    fn random_numeric(
        state: &mut pg_prng_state,
        min: *mut crate::binding::pg_sys::varlena,
        max: *mut crate::binding::pg_sys::varlena,
    ) -> Datum;
}

fn uniform(state: &mut pg_prng_state, _arguments: *const NullableDatum) -> Option<Datum> {
    Some(pg_prng_double(state).to_bits().into())
}

#[cfg(since_16)]
unsafe fn normal(state: &mut pg_prng_state, arguments: *const NullableDatum) -> Option<Datum> {
    // SAFETY: the function has two arguments.
    let [mean, deviation] = [0, 1].map(|at| f64::from_bits(unsafe { (*arguments.add(at)).value }.value() as u64));
    Some((deviation * pg_prng_double_normal(state) + mean).to_bits().into())
}

#[cfg(since_17)]
unsafe fn integer<const BITS: u32>(state: &mut pg_prng_state, arguments: *const NullableDatum) -> Option<Datum> {
    // SAFETY: the function has two arguments.
    let bounds = [0, 1].map(|at| unsafe { (*arguments.add(at)).value }.value() as i64);
    let [min, max] = bounds.map(|bound| if BITS == 32 { (bound as i32).into() } else { bound });
    (min <= max).then(|| pg_prng_int64_range(state, min, max).into())
}

#[cfg(since_17)]
unsafe fn numeric(state: &mut pg_prng_state, arguments: *const NullableDatum) -> Option<Datum> {
    // SAFETY: the function has two arguments of type `numeric`, and this frame has no destructor.
    unsafe {
        let bound = |at| pg_detoast_datum((*arguments.add(at)).value.cast_mut_ptr());
        Some(random_numeric(state, bound(0), bound(1)))
    }
}
