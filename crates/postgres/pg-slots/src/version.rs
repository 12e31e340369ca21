//! What differs between the major versions.

use pg_version::Major;

/// `SLOT_VERSION` (slot.c).
pub(crate) fn slot_file(major: Major) -> u32 {
    match major {
        Major::V15 => 2,
        Major::V16 => 3,
        Major::V17 | Major::V18 => 5,
    }
}
