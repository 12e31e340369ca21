//! The library inside MySQL. It builds on [`innodb_library`], and has its invariants.
//!
//! | module | job |
//! |---|---|
//! | `names`, `contents` | calls that take a path or an open file |
//! | `aliases` | the other names under which builds of MySQL make those calls |
//! | `tablespaces` | reads and writes of pages, and how a file becomes a tablespace |
//! | `index_builds` | which pages InnoDB changes without redo |
//! | `refusals` | statements and settings that would bypass the volume |
//! | `clients` | the endpoint's clients, and all output to them |
//! | `server` | the session of a thread |

mod aliases;
mod clients;
mod contents;
mod index_builds;
mod names;
mod refusals;
mod server;
mod tablespaces;

use innodb_library::{calls, instance};
use innodb_messages::FOLDER_VARIABLE;

/// The loader runs it before MySQL's `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEGIN: extern "C" fn() = begin;

extern "C" fn begin() {
    // In any other program every call is passed on.
    let Some(folder) = std::env::var_os(FOLDER_VARIABLE) else {
        return;
    };
    // SAFETY: the process has one thread yet. Programs that MySQL starts run without the library.
    unsafe {
        std::env::remove_var("LD_PRELOAD");
        std::env::remove_var(FOLDER_VARIABLE);
    }
    server::install();
    if let Err(error) = index_builds::install().and_then(|()| refusals::install()) {
        calls::end(format_args!("this build of MySQL cannot run on the volume: {error}"));
    }
    instance::connect(folder.into());
}
