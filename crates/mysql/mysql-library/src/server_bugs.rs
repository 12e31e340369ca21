//! Guards against the bugs of MySQL that lose or corrupt data. `docs/reference/server-bugs.md` lists them.
//!
//! The guards rely on the layout of InnoDB's structures before 8.4.4, and are not installed in later releases.

pub(crate) mod algorithms;
mod cascades;
mod rebuilds;
mod spatial_indexes;

use std::io;

use innodb_library::symbols::try_find;

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    // The server has not set its version yet. 8.4.4 has removed this function.
    let is_before_8_4_4 = try_find::<()>(spatial_indexes::ARE_EQUAL_NAME).is_ok();
    algorithms::install(is_before_8_4_4);
    if is_before_8_4_4 {
        cascades::install()?;
        rebuilds::install()?;
        spatial_indexes::install()?;
    }
    Ok(())
}
