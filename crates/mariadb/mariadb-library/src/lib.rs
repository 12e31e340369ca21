//! The thin library inside MariaDB. `LD_PRELOAD` puts its functions in the place of those of the C library by which the server
//! reaches its data directory.
//!
//! | module | job |
//! |---|---|
//! | `instance`, `durability` | the connections to the instance process, the one order of all changes, and the waits for them |
//! | `commits` | when a commit becomes visible, and what has to wait until it is durable |
//! | `names`, `paths` | calls that take a path, and whether that lies in the data directory |
//! | `contents`, `handles` | calls that take an open file, and which file that is |
//! | `log`, `pages` | InnoDB's log goes to the instance; its pages come from there, and go nowhere |
//! | `binlog_cache` | the binlog events of open transactions stay out of the volume |
//! | `clients` | the endpoint's clients, whom MariaDB accepts as its own |
//! | `sessions` | what lets those clients continue on the next server |
//! | `plugins`, `iam` | built-in plugins, and the one for IAM authentication |
//! | `functions` | the SQL functions that call models and Lambda |
//! | `isolation` | TLS files and root's logins, for a server that runs as a user of its own |
//! | `read_lease` | answers wait while the writer has no read lease |
//! | `maintenance`, `protected_settings` | SQL that the instance runs without an account; settings that no account may change |
//! | `restrictions`, `rotated_passwords` | the limits of master users; the grace period of a password |
//! | `replication` | what keeps readers and further writers equal to the writer |
//! | `thd`, `system_variables`, `tables`, `threads` | sessions; the values of settings; the kinds of tables; the library's own threads |
//! | `load`, `accounting` | the samples and query counts of Performance Insights |
//! | `memory`, `page_list` | the state of the buffer pool, and the list of its pages for the next server |
//! | `aurora`, `time_zones` | Aurora's status variables and table; named time zones |
//! | `galera` | a server that is one of several writers |
//! | `audit` | logins and statements for the audit log |
//! | `calls`, `patches`, `symbols`, `series` | the functions that were replaced, what the server exports, and its series |
//!
//! Invariants:
//! - A sync returns when the volume has every change before it, or never: without its instance MariaDB ends at once. Only
//!   `commits` lets one return earlier.
//! - The log and the tablespaces are open for reading only, so a write that comes around this library fails.
//! - The library's own calls come through its functions, too. For files that it does not know, those take no lock.

mod accounting;
mod audit;
mod aurora;
mod binlog_cache;
mod calls;
mod clients;
mod commits;
mod contents;
mod durability;
mod functions;
mod galera;
mod handles;
mod iam;
mod instance;
mod isolation;
mod load;
mod log;
mod login_rules;
mod logins;
mod maintenance;
mod memory;
mod names;
mod page_list;
mod pages;
mod patches;
mod paths;
mod plugins;
mod protected_settings;
mod read_lease;
mod replication;
mod restrictions;
mod rotated_passwords;
mod series;
mod sessions;
mod symbols;
mod system_variables;
mod tables;
mod thd;
mod threads;
mod time_zones;

use mariadb_messages::Setup;
use rustix::process::{Signal, set_parent_process_death_signal};

/// The loader runs it before MariaDB's `main`.
#[used]
#[unsafe(link_section = ".init_array")]
static BEGIN: extern "C" fn() = begin;

extern "C" fn begin() {
    let variable = std::env::var(Setup::VARIABLE).unwrap_or_default();
    if variable == Setup::TRIAL {
        commits::define_variables();
    }
    let Some(setup) = Setup::decode(&variable) else {
        // In any other program every call is passed on.
        return;
    };
    // SAFETY: the process has one thread yet. Programs that MariaDB starts run without the library.
    unsafe {
        std::env::remove_var("LD_PRELOAD");
        std::env::remove_var(Setup::VARIABLE);
    }
    protected_settings::install();
    plugins::install(&[iam::PLUGIN, audit::PLUGIN]);
    functions::install();
    accounting::install();
    maintenance::install();
    restrictions::install();
    rotated_passwords::install();
    sessions::install();
    replication::install(setup.role);
    commits::install(setup.role);
    aurora::install(&setup);
    time_zones::install();
    if let Err(error) = binlog_cache::install() {
        calls::end(format_args!(
            "the binlog cache cannot be kept out of the volume: {error}"
        ));
    }
    if let Err(error) = read_lease::install() {
        calls::end(format_args!("the read lease cannot be mapped: {error}"));
    }
    // An instance that has died before this takes no connection.
    let begun = set_parent_process_death_signal(Some(Signal::KILL)).map_err(std::io::Error::from);
    if let Err(error) = begun.and_then(|()| instance::connect(setup)) {
        calls::end(format_args!("the instance process cannot be reached: {error}"));
    }
}
