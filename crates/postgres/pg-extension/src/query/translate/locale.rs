//! When the collation and the encoding allow the evaluator to ignore them.

use pg_scan::program::Encoding;

use super::tree::Call;
use super::values;
use crate::binding::pg_sys::{self, Oid, SysCacheIdentifier};
use crate::server::{c_string, catalog};
use crate::version::planner;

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

/// Whether a call of `lower` or `upper` changes ASCII text in this way under its collation. A Turkish one does not.
pub fn maps_ascii(call: &Call, map: fn(&u8) -> u8) -> bool {
    let all = Vec::from_iter(1..=0x7F_u8);
    // SAFETY: the function takes a text, returns one, and accepts any that has a collation.
    call.collation != Oid::INVALID
        && unsafe {
            let text = pg_sys::cstring_to_text_with_len(all.as_ptr().cast(), all.len() as i32);
            let mapped = pg_sys::OidFunctionCall1Coll(call.function.into(), call.collation, text.into());
            values::contents(mapped).iter().copied().eq(all.iter().map(map))
        }
}
