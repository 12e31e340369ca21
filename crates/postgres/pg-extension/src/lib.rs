//! The library that stock PostgreSQL preloads, so that its pages live in a Borealis volume.
//!
//! It replaces the storage manager's table of functions, keeps in shared memory what the volume does not have yet, asks
//! the instance process for everything else, and by default lets no commit be reported that lacks its quorum.
//!
//! | module | subject |
//! |---|---|
//! | `hooks` | the entry points: one dispatcher for each of PostgreSQL's hooks |
//! | `storage` | the storage manager, the page cache and the overlay |
//! | `prefetch` | prefetching for B-tree scans and nested loops |
//! | `session` | authentication, the handover from the proxy, connection pooling, the commit guard and early lock release |
//! | `wal` | flush notices for the instance process, the release of commits, and the reuse of WAL files |
//! | `replica` | WAL replay on a reader, and promotion |
//! | `replication` | outgoing logical replication |
//! | `query` | parallel query |
//! | `aws` | Aurora's extensions for models, Lambda and S3 |
//! | `sql` | SQL functions, and statements that are changed or refused |
//! | `server_bugs` | guards against the bugs of PostgreSQL that lose or corrupt data |
//! | `load` | the samples and query counts of Performance Insights |
//! | `configuration` | settings |
//! | `memory`, `server` | shared memory, and access to PostgreSQL's internals |
//! | `binding`, `version` | PostgreSQL's C interface, and what differs between its major versions |
//!
//! Invariants:
//! - With an empty `borealis.broker_socket` nothing of PostgreSQL is changed.
//! - A page of a permanent relation is never written to a file of the cluster (but for `borealis.compare`).
//! - This is the only crate with `unsafe`; every block says why it is sound.

// A version that the build has not selected compiles to nothing (see build.rs).
#![cfg(any(selected, clippy))]

mod aws;
mod binding;
mod configuration;
mod hooks;
mod load;
mod memory;
mod prefetch;
mod query;
mod replica;
mod replication;
mod server;
mod server_bugs;
mod session;
mod sql;
mod storage;
mod version;
mod wal;

use binding::{pg_guard, pg_sys};
use configuration::{auto_settings, protected_settings, reserved_name, scheduled_jobs, settings, trial_start};
use memory::huge_pages;
use replica::{promotion, replay};
use server::{errors, parent_death};
use session::{builtin_hba, client_address, handover, pooling, read_lease};
use sql::{cluster_functions, initial_privileges, physical_backups, relation_bytes, subscriptions};
use storage::{file_numbers, final_pages, function_table, spill_file, tablespaces};

/// What PostgreSQL calls when it loads the library: in the postmaster, before shared memory exists.
///
/// Loaded any other way (`LOAD`, a SQL function in a server that did not preload it) it defines nothing.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn _PG_init() {
    // SAFETY: a plain flag, read on the only thread of the process.
    if !unsafe { pg_sys::process_shared_preload_libraries_in_progress } {
        return;
    }
    query::settings::define();
    aws::ml::setting::define();
    server::async_commits::define();
    session::early_release::settings::define();
    aws::s3::export::define();
    replication::settings::define();
    settings::define();
    scheduled_jobs::set_defaults();
    storage::encrypted_files::install();
    hooks::fopen::install();
    hooks::open::install();
    server::isolation::install();
    hooks::stat::install();
    if trial_start::is_trial() {
        hooks::shmem_request::install();
        return hooks::shmem_startup::install();
    }
    if !settings::is_active() {
        binding::log!("borealis: borealis.broker_socket is empty, so relations stay in the files of this cluster");
        return;
    }
    if !settings::start_lsn_is_valid() {
        errors::die("borealis.start_lsn is not an LSN such as 16/B374D848".to_owned(), "");
    }
    parent_death::end_with_instance_process();
    if let Err(error) = server::postmaster::install() {
        binding::log!("borealis: backends poll the postmaster's pipe, for lack of a robust futex: {error}");
    }
    function_table::install();
    spill_file::create();
    huge_pages::install();
    memory::sizing::install();
    read_lease::install();
    wal::channel::install();
    if wal::channel::get().is_some() {
        wal::flush_notices::install();
    }
    session::audit::install();
    install_hooks();
    prefetch::index_scans::install();
    server_bugs::install();
    relation_bytes::install();
    file_numbers::install();
    reserved_name::install();
    builtin_hba::install();
    physical_backups::install();
    server::async_commits::install();
    session::early_release::install();
    protected_settings::install();
    session::rotated_passwords::install();
    auto_settings::install();
    final_pages::install();
    cluster_functions::install();
    aws::extensions::install();
    aws::ml::executor::register(hooks::executor_run::observe_batches);
    if handover::is_enabled() {
        client_address::install();
        // After `protected_settings`, because both wrap `set_config` and the later wrapper runs first.
        pooling::install();
    }
    tablespaces::install();
    subscriptions::install();
    replication::install();
    initial_privileges::install();
    load::worker::install();
    if promotion::is_reader() {
        replay::install();
        promotion::install();
    }
}

fn install_hooks() {
    hooks::shmem_request::install();
    hooks::shmem_startup::install();
    hooks::before_authentication::install();
    hooks::client_authentication::install();
    hooks::emit_log::install();
    hooks::epoll_wait::install();
    hooks::file_io::install();
    hooks::planner::install();
    hooks::set_rel_pathlist::install();
    hooks::create_upper_paths::install();
    hooks::executor_start::install();
    hooks::executor_end::install();
    hooks::explain_one_query::install();
    hooks::process_utility::install();
    hooks::object_access::install();
    hooks::needs_fmgr::install();
    hooks::fmgr::install();
    hooks::executor_run::install();
    hooks::transaction::install();
    hooks::subtransaction::install();
    if handover::is_enabled() {
        hooks::tls_init::install();
    }
}
