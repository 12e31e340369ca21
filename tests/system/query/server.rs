//! What differs between the versions and builds of PostgreSQL that the tests run on.

use std::sync::LazyLock;

use harness::{Major, postgresql_major};
use stock_postgresql::{command, folder, run};

pub static HAS_LZ4: LazyLock<bool> = LazyLock::new(|| is_configured("--with-lz4"));

/// Reports a skip if the server was built without ICU, as conda-forge's PostgreSQL 16 is.
pub fn skip_without_icu() -> bool {
    let lacks_icu = is_configured("--without-icu");
    if lacks_icu {
        test_support::skip("this build of PostgreSQL has no ICU");
    }
    lacks_icu
}

/// The assignment that makes a parallel worker run each query.
pub fn parallel_mode() -> &'static str {
    match postgresql_major() {
        Major::V15 => "force_parallel_mode = on",
        _ => "debug_parallel_query = on",
    }
}

/// conda-forge has neither `llvmjit` nor `pgaudit`.
pub fn has_library(name: &str) -> bool {
    folder("--pkglibdir").join(format!("{name}.so")).exists()
}

fn is_configured(option: &str) -> bool {
    run(command("pg_config").arg("--configure")).contains(option)
}
