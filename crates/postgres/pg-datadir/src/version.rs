//! How the data directory differs between major versions. No other module of this crate compares versions.

use pg_wal::Major::{self, V15, V16, V17, V18};

/// `PG_CONTROL_VERSION`.
pub(crate) fn control_version(major: Major) -> u32 {
    match major {
        V15 | V16 => 1300,
        V17 => 1700,
        V18 => 1800,
    }
}

/// `CATALOG_VERSION_NO`, which is the same in all releases of a version.
pub(crate) fn catalog_version(major: Major) -> u32 {
    match major {
        V15 => 202_209_061,
        V16 => 202_307_071,
        V17 => 202_406_281,
        V18 => 202_506_291,
    }
}

/// The offset of the control file's checksum. PostgreSQL 18 adds `default_char_signedness`, after all fields that this crate reads.
pub(crate) const fn control_checksum_at(major: Major) -> usize {
    match major {
        V15 | V16 | V17 => 288,
        V18 => 292,
    }
}

/// The directories that not every version has.
pub(crate) fn own_directories(major: Major) -> &'static [&'static str] {
    match major {
        V15 | V16 => &[],
        V17 | V18 => &["pg_wal/summaries"],
    }
}

/// The setting that limits the replication origins. A server does not start if its data directory has more.
pub fn origins_setting(major: Major) -> &'static str {
    match major {
        V15 | V16 | V17 => "max_replication_slots",
        V18 => "max_active_replication_origins",
    }
}

/// The content of `PG_VERSION`.
pub fn version_file(major: Major) -> Vec<u8> {
    format!("{major}\n").into_bytes()
}

/// `TABLESPACE_VERSION_DIRECTORY`.
pub fn tablespace_directory(major: Major) -> String {
    format!("PG_{major}_{}", catalog_version(major))
}

/// Whether this is the [`tablespace_directory`] of any version.
pub fn is_tablespace_directory(name: &str) -> bool {
    Major::ALL.into_iter().any(|major| tablespace_directory(major) == name)
}

/// `TwoPhaseFilePath`. `next` is the next transaction, with its epoch in the upper half.
pub fn two_phase_file(major: Major, transaction: u32, next: u64) -> String {
    match major {
        V15 | V16 => format!("pg_twophase/{transaction:08X}"),
        V17 | V18 => {
            let epoch = (next >> 32).saturating_sub(u64::from((next as u32) < transaction));
            format!("pg_twophase/{epoch:08X}{transaction:08X}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_was_prepared_before_a_wraparound_keeps_its_epoch() {
        let next = 5 << 32 | 100;
        assert_eq!(two_phase_file(V16, 99, next), "pg_twophase/00000063");
        assert_eq!(two_phase_file(V17, 99, next), "pg_twophase/0000000500000063");
        assert_eq!(two_phase_file(V18, u32::MAX, next), "pg_twophase/00000004FFFFFFFF");
    }
}
