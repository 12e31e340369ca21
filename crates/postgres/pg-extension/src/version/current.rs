//! The major version as a value, for differences that need no `cfg`.

use pg_version::Major;

/// The version that this library is compiled for.
pub const MAJOR: Major = match crate::binding::pg_sys::PG_MAJORVERSION_NUM {
    15 => Major::V15,
    16 => Major::V16,
    17 => Major::V17,
    18 => Major::V18,
    _ => panic!("the bindings are for an unknown version"),
};
