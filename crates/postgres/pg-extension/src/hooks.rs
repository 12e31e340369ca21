//! One dispatcher for each of PostgreSQL's hooks.
//!
//! A dispatcher is the only code that installs its hook. It calls the previous hook, which another library may have installed, and the
//! handlers of the other modules in an explicit order. `docs/internals/engine-hooks.md` lists all hooks and patches.

pub mod before_authentication;
pub mod client_authentication;
pub mod create_upper_paths;
pub mod emit_log;
pub mod epoll_wait;
pub mod executor_end;
pub mod executor_run;
pub mod executor_start;
pub mod explain_one_query;
pub mod file_io;
pub mod fmgr;
pub mod fopen;
pub mod needs_fmgr;
pub mod object_access;
pub mod open;
pub mod planner;
pub mod process_utility;
pub mod set_rel_pathlist;
pub mod shmem_request;
pub mod shmem_startup;
pub mod stat;
pub mod subtransaction;
pub mod tls_init;
pub mod transaction;
