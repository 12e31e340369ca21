//! The thin library inside MariaDB. `LD_PRELOAD` puts its functions in the place of those of the C library by which the server
//! reaches its data directory.
//!
//! | module | job |
//! |---|---|
//! | `server` | MariaDB, as the shared parts see it |
//! | `commits` | when a commit becomes visible, and what has to wait until it is durable |
//! | `names`, `contents` | calls that take a path or an open file |
//! | `log`, `pages` | InnoDB's log goes to the instance; its pages come from there, and go nowhere |
//! | `binlog_cache` | the binlog events of open transactions stay out of the volume |
//! | `clients` | the endpoint's clients, whom MariaDB accepts as its own |
//! | `session_state` | what lets those clients continue on the next server |
//! | `plugins`, `iam` | built-in plugins, and the one for IAM authentication |
//! | `functions` | the SQL functions that call models and Lambda |
//! | `local_sessions`, `protected_settings` | SQL that the instance runs without an account; settings that no account may change |
//! | `restrictions`, `rotated_passwords` | the limits of master users; the grace period of a password |
//! | `replication` | what keeps readers and further writers equal to the writer |
//! | `thd`, `system_variables`, `tables` | sessions; the values of settings; the kinds of tables |
//! | `memory`, `page_list` | the state of the buffer pool, and the list of its pages for the next server |
//! | `aurora`, `time_zones` | Aurora's status variables and table; named time zones |
//! | `galera` | a server that is one of several writers |
//! | `audit_plugin` | logins for the audit log |
//! | `series` | the server's series |
//!
//! It has the invariants of [`innodb_library`]. Only `commits` lets a sync return before the volume has every earlier change.

mod audit_plugin;
mod aurora;
mod binlog_cache;
mod clients;
mod commits;
mod contents;
mod functions;
mod galera;
mod galera_cache;
mod iam;
mod local_sessions;
mod log;
mod memory;
mod names;
mod page_list;
mod pages;
mod plugins;
mod protected_settings;
mod replication;
mod restrictions;
mod rotated_passwords;
mod series;
mod server;
mod session_state;
mod system_variables;
mod tables;
mod thd;
mod time_zones;

use innodb_library::{
    accounting, audit, calls, handles, instance, logins, maintenance, patches, paths, sessions, setup, symbols, threads,
};
use innodb_messages::Setup;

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
    server::install();
    protected_settings::install();
    plugins::install(&[iam::PLUGIN, audit_plugin::PLUGIN]);
    functions::install();
    local_sessions::install();
    restrictions::install();
    rotated_passwords::install();
    session_state::install();
    replication::install(setup.role);
    commits::install(setup.role);
    if let Err(error) = accounting::install() {
        calls::complain(format_args!("the calls of queries are not counted: {error}"));
    }
    aurora::install(&setup);
    time_zones::install();
    if let Err(error) = binlog_cache::install() {
        calls::end(format_args!(
            "the binlog cache cannot be kept out of the volume: {error}"
        ));
    }
    // SAFETY: the process still has one thread.
    unsafe { setup::begin(setup) };
}
