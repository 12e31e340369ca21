//! The library inside MySQL. It builds on [`innodb_library`], and has its invariants.
//!
//! | module | job |
//! |---|---|
//! | `names`, `contents` | calls that take a path or an open file |
//! | `aliases` | the other names under which builds of MySQL make those calls |
//! | `tablespaces` | reads and writes of pages, and how a file becomes a tablespace |
//! | `index_builds` | which pages InnoDB changes without redo |
//! | `compression` | converts compressed tables |
//! | `validation` | a shorter start with many tablespaces |
//! | `commits` | when a commit becomes visible, and what has to wait until it is durable |
//! | `refusals` | statements and settings that would bypass the volume |
//! | `server_bugs` | guards against the bugs of MySQL that lose or corrupt data |
//! | `statements`, `replication` | the hooks around each statement, and what keeps readers equal to the writer |
//! | `clients`, `logins`, `session_state` | the endpoint's clients, their authentication, and what they take to the next server |
//! | `privileged_accounts` | which accounts a restricted master user cannot change |
//! | `functions`, `aurora` | the SQL functions that call models and Lambda; Aurora's status variables and table |
//! | `server`, `local_sessions` | MySQL as the shared parts see it, and SQL that runs without an account |
//! | `thd`, `system_variables`, `tables`, `plugins` | sessions; settings; the kinds of tables; built-in plugins |
//! | `descriptions` | the server's options, for managed parameters |

mod aliases;
mod aurora;
mod clients;
mod commits;
mod compression;
mod contents;
mod descriptions;
mod functions;
mod index_builds;
mod local_sessions;
mod logins;
mod names;
mod plugins;
mod privileged_accounts;
mod refusals;
mod replication;
mod rsa_keys;
mod server;
mod server_bugs;
mod session_state;
mod statements;
mod system_variables;
mod tables;
mod tablespaces;
mod thd;
mod validation;

use std::ffi::{c_char, c_int};
use std::io;
use std::sync::Once;

use innodb_library::{accounting, calls, setup};
use innodb_messages::{Role, Setup};

/// The loader runs it before MySQL's `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEGIN: extern "C" fn() = begin;

extern "C" fn begin() {
    let variable = std::env::var(Setup::VARIABLE).unwrap_or_default();
    let installed = match Setup::decode(&variable) {
        // SAFETY: the process has one thread yet.
        Some(setup) => install(&setup).map(|()| unsafe { setup::begin(setup) }),
        None if variable == Setup::TRIAL => descriptions::install(),
        None if variable == Setup::RSA_KEYS => rsa_keys::print_and_exit(),
        // In any other program every call is passed on.
        None => Ok(()),
    };
    if let Err(error) = installed {
        calls::end(format_args!("this build of MySQL cannot run on the volume: {error}"));
    }
}

fn install(setup: &Setup) -> io::Result<()> {
    // SAFETY: the process has one thread yet. Programs that MySQL starts run without the library.
    unsafe {
        std::env::remove_var("LD_PRELOAD");
        std::env::remove_var(Setup::VARIABLE);
    }
    server::install();
    system_variables::install();
    local_sessions::install();
    session_state::install();
    index_builds::install()?;
    compression::install()?;
    validation::install()?;
    refusals::install()?;
    server_bugs::install()?;
    statements::install()?;
    logins::install()?;
    privileged_accounts::install()?;
    replication::install(setup)?;
    commits::install(setup.role)?;
    accounting::install()
}

/// MySQL enters its data directory after its static data is complete, and before it registers its plugins.
#[unsafe(no_mangle)]
unsafe extern "C" fn chdir(path: *const c_char) -> c_int {
    static FIRST: Once = Once::new();
    if let Some(role) = setup::role() {
        FIRST.call_once(|| {
            refusals::protect_settings();
            logins::install_plugins();
            commits::define_variables();
            aurora::install_plugins();
            if role == Role::Reader {
                system_variables::show_read_only();
            }
        });
    }
    // SAFETY: the argument is the caller's.
    unsafe { calls::chdir(path) }
}
