//! The series of the running server. Modules that depend on a structure or a signature that differs between series ask for it.

use std::sync::LazyLock;

use crate::{calls, plugins};

/// The series whose internals the library knows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Series {
    V10_11,
    V11_8,
}

/// A server of any other series is ended.
pub(crate) fn current() -> Series {
    static SERIES: LazyLock<Series> = LazyLock::new(|| match (*plugins::server_version() >> 8) / 100 {
        1011 => Series::V10_11,
        1108 => Series::V11_8,
        other => calls::end(format_args!("MariaDB {}.{} is not supported", other / 100, other % 100)),
    });
    *SERIES
}

/// Chooses the value for the running server.
pub(crate) fn choose<T>(v10_11: T, v11_8: T) -> T {
    match current() {
        Series::V10_11 => v10_11,
        Series::V11_8 => v11_8,
    }
}
