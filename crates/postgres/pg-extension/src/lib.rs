//! The library that stock PostgreSQL preloads, so that its pages live in a Borealis volume.
//!
//! It replaces the storage manager's table of functions, keeps in shared memory what the volume does not have yet, asks
//! the instance process for everything else, and never lets a commit be reported that lacks its quorum.
//!
//! Invariants:
//! - With an empty `borealis.broker_socket` nothing of PostgreSQL is changed.
//! - A page of a permanent relation is never written to a file of the cluster (but for `borealis.compare`).
//! - This is the only crate with `unsafe`; every block says why it is sound.

mod c_string;
mod self_check;
mod size_entry;
mod storage_manager;

mod broker_client;
mod cache;
mod cache_memory;
mod final_pages;
mod free_space;
mod huge_pages;
mod judge;
mod last_log_file;
mod last_words;
mod last_written;
mod logged_later;
mod overlay;
mod persistence;
mod promotion;
mod replay;
mod room;
mod sizes;

mod auto_settings;
mod commit_guard;
mod copies_of_files;
mod databases;
mod direct_clients;
mod drain;
mod encryption;
mod endpoint;
mod file_numbers;
mod handover;
mod introduction;
mod lending;
mod own_rules;
mod protected_settings;
mod range_maps;
mod reserved_name;
mod resource_managers;
mod shipper_login;
mod statements;
mod subscriptions;
mod tablespaces;
mod trial_start;

mod cluster_functions;
mod functions;
mod initial_privileges;
mod relation_bytes;
mod warm_start;

mod builtin_functions;
mod client_address;
mod client_places;
mod client_socket;
mod compare;
mod counters;
mod errors;
mod first_logins;
mod fixed_table;
mod function_table;
mod life;
mod log_position;
mod memory_access;
mod overlay_partition;
mod page;
mod page_list;
mod readahead;
mod settings;
mod shared_catalogs;
mod shared_memory;
mod timeouts;

use pgrx::pg_sys;
use wire_format::broker::READER_FILE;

pgrx::pg_module_magic!();

/// What PostgreSQL calls when it loads the library: in the postmaster, before shared memory exists.
///
/// Loaded any other way (`LOAD`, a SQL function in a server that did not preload it) it defines nothing.
#[pgrx::pg_guard]
pub extern "C-unwind" fn _PG_init() {
    // SAFETY: a plain flag, read on the only thread of the process.
    if !unsafe { pg_sys::process_shared_preload_libraries_in_progress } {
        return;
    }
    settings::define();
    if trial_start::is_trial() {
        return hook_shared_memory();
    }
    if !settings::is_active() {
        pgrx::log!("borealis: borealis.broker_socket is empty, so relations stay in the files of this cluster");
        return;
    }
    if !settings::start_lsn_is_valid() {
        errors::die(
            "borealis.start_lsn is not a log position such as 16/B374D848".to_owned(),
            "",
        );
    }
    life::tie_to_instance_process();
    let table = self_check::find_storage_manager();
    overlay::create_spill_file();
    huge_pages::install();
    hook_shared_memory();
    storage_manager::install(table);
    builtin_functions::install();
    relation_bytes::install();
    file_numbers::install();
    commit_guard::install();
    reserved_name::install();
    own_rules::install();
    shipper_login::install();
    copies_of_files::install();
    protected_settings::install();
    auto_settings::install();
    databases::install();
    free_space::install();
    final_pages::install();
    logged_later::install();
    statements::install();
    cluster_functions::install();
    last_words::install();
    handover::install();
    tablespaces::install();
    subscriptions::install();
    initial_privileges::install();
    if promotion::is_reader() {
        replay::install();
        promotion::install();
    }
}

static mut PREVIOUS_REQUEST: pg_sys::shmem_request_hook_type = None;
static mut PREVIOUS_STARTUP: pg_sys::shmem_startup_hook_type = None;

fn hook_shared_memory() {
    // SAFETY: hooks are plain variables, and this is the postmaster with its one thread.
    unsafe {
        PREVIOUS_REQUEST = pg_sys::shmem_request_hook;
        pg_sys::shmem_request_hook = Some(request_shared_memory);
        PREVIOUS_STARTUP = pg_sys::shmem_startup_hook;
        pg_sys::shmem_startup_hook = Some(create_shared_memory);
    }
}

#[pgrx::pg_guard]
unsafe extern "C-unwind" fn request_shared_memory() {
    // SAFETY: set in `hook_shared_memory`; the library that hooked before expects to be called.
    if let Some(previous) = unsafe { PREVIOUS_REQUEST } {
        // SAFETY: as above.
        unsafe { pg_sys::ffi::pg_guard_ffi_boundary(|| previous()) };
    }
    resource_managers::refuse_custom();
    lending::warn_of_unknown_libraries();
    shared_memory::request();
}

#[pgrx::pg_guard]
unsafe extern "C-unwind" fn create_shared_memory() {
    // SAFETY: as in `request_shared_memory`.
    if let Some(previous) = unsafe { PREVIOUS_STARTUP } {
        // SAFETY: as above.
        unsafe { pg_sys::ffi::pg_guard_ffi_boundary(|| previous()) };
    }
    shared_memory::create();
    cache_memory::create(std::fs::read_to_string(READER_FILE).ok().as_deref());
    if promotion::is_reader() {
        log_position::note_replayed(settings::start_lsn());
    }
}
