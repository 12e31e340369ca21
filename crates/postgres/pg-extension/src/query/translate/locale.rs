//! When the collation, the encoding and the time zone allow the evaluator to ignore them.

use pg_scan::program::Encoding;

use crate::binding::pg_sys::{self, Oid, SysCacheIdentifier};
use crate::server::{c_string, catalog};
use crate::version::planner;

const DAY_SECONDS: i64 = 86_400;
const SECOND_MICROS: i64 = 1_000_000;
/// 2000-01-01, as a Unix time.
const EPOCH_SECONDS: i64 = 946_684_800;

/// Whether texts are equal only if their bytes are. Without a collation, PostgreSQL raises an error.
///
/// # Safety
/// A transaction must be open.
pub unsafe fn is_deterministic(collation: Oid) -> bool {
    // SAFETY: see above.
    collation != Oid::INVALID && unsafe { pg_sys::get_collation_isdeterministic(collation) }
}

/// Whether texts sort as their bytes do.
///
/// # Safety
/// A transaction must be open.
pub unsafe fn orders_by_bytes(collation: Oid) -> bool {
    // SAFETY: see above. In both catalogs, the provider is a `"char"` and the locale a `text`, which is read as bytes.
    unsafe {
        let (cache, key, provider, locale) = if collation == pg_sys::DEFAULT_COLLATION_OID {
            (
                SysCacheIdentifier::DATABASEOID,
                pg_sys::MyDatabaseId,
                pg_sys::Anum_pg_database_datlocprovider,
                pg_sys::Anum_pg_database_datcollate,
            )
        } else {
            (
                SysCacheIdentifier::COLLOID,
                collation,
                pg_sys::Anum_pg_collation_collprovider,
                pg_sys::Anum_pg_collation_collcollate,
            )
        };
        let provider = catalog::column(cache, key.into(), provider).map_or(0, i8::cast_unsigned);
        if provider != pg_sys::COLLPROVIDER_LIBC {
            return planner::BYTEWISE_PROVIDERS.contains(&provider);
        }
        match catalog::column::<Vec<u8>>(cache, key.into(), locale).as_deref() {
            Some(b"C" | b"POSIX") => true,
            Some(b"C.UTF-8" | b"C.utf8") => encoding() == Some(Encoding::Utf8) && has_strict_c_utf8(),
            _ => false,
        }
    }
}

/// Before glibc 2.35, distributions had their own `C.UTF-8`, which did not sort all code points in order.
fn has_strict_c_utf8() -> bool {
    // SAFETY: the function has no conditions, and returns a static string.
    let version = c_string::text(unsafe { libc::gnu_get_libc_version() });
    version
        .split('.')
        .map_while(|part| part.parse::<u32>().ok())
        .ge([2, 35])
}

/// The database's encoding, if the evaluator can find its characters.
pub fn encoding() -> Option<Encoding> {
    // SAFETY: both functions read a variable that always has a value.
    unsafe {
        if pg_sys::GetDatabaseEncoding() == pg_sys::pg_enc::PG_UTF8 as i32 {
            return Some(Encoding::Utf8);
        }
        (pg_sys::pg_database_encoding_max_length() == 1).then_some(Encoding::SingleByte)
    }
}

/// The session's offset from UTC in microseconds, if it is the same for four days on either side of a timestamp.
///
/// A comparison of a local time with a `timestamptz` may then use this offset for all rows. It is exact for the nearby ones, and
/// the others are further away than any two offsets differ (PostgreSQL 15, `DetermineTimeZoneOffsetInternal`).
pub fn steady_utc_offset(timestamp: i64) -> Option<i64> {
    const MARGIN_SECONDS: i64 = 4 * DAY_SECONDS;
    let from = timestamp / SECOND_MICROS + EPOCH_SECONDS - MARGIN_SECONDS;
    let (mut offset, mut change) = (0, 0);
    // SAFETY: a session always has a time zone, and the other pointers are to local values.
    let found = unsafe {
        pg_sys::pg_next_dst_boundary(
            &from,
            &mut offset,
            &mut 0,
            &mut change,
            &mut 0,
            &mut 0,
            pg_sys::session_timezone,
        )
    };
    let is_steady = found == 0 || (found == 1 && from + 2 * MARGIN_SECONDS < change);
    (is_steady && offset.abs() < DAY_SECONDS).then_some(offset * SECOND_MICROS)
}

/// A date or a timestamp as a timestamp, unless it is infinite or so far from today that a conversion could overflow.
pub fn ordinary_timestamp(value: i64, type_oid: Oid) -> Option<i64> {
    const DAY_MICROS: i64 = DAY_SECONDS * SECOND_MICROS;
    const DAYS_MAX: i64 = 2_000_000;
    let timestamp = if type_oid == pg_sys::DATEOID {
        value.checked_mul(DAY_MICROS)?
    } else {
        value
    };
    ((timestamp / DAY_MICROS).abs() < DAYS_MAX).then_some(timestamp)
}
