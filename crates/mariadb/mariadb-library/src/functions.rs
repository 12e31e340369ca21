//! The functions for models and Lambda, as built-in plugins. No table, dump or binlog mentions their definitions.

mod bindings;
mod item;
mod session;
mod text;

use innodb_library::functions::FUNCTIONS;

use crate::{calls, plugins};

/// Must run before MariaDB's `main`. A release that lacks a symbol starts without the functions.
pub(crate) fn install() {
    match session::SERVER
        .error()
        .or(text::SERVER.error())
        .or(item::SERVER.error())
    {
        None => plugins::install(&FUNCTIONS.each_ref().map(item::plugin)),
        Some(error) => calls::complain(format_args!(
            "the functions for models and Lambda are not available: {error}"
        )),
    }
}
