//! Chooses how the library is linked.
//!
//! It has no debug information: it travels inside the program, and is a tenth in size. Panics name their file and line all the same.
//!
//! The functions that every statement runs lie side by side. A backend that wakes up for a short statement has lost its TLB entries, so
//! each further page of code costs more than the few instructions that run there.

use std::path::PathBuf;

/// Parts of the paths of those functions, from a profile of `pgbench`. A name that is missing or outdated costs only speed.
const HOT: &str = "
    before_authentication::read_clock hooks::epoll_wait parent_death::sleep
    pooling::transport pooling::idleness watch::look send_guard::look pause::note_activity pause::publish
    shared_state::input shared_state::output release_journal note_unnamed SharedChannel::send_bytes
    Conversation::write_head Conversation::check
    session::note_ready session::note_commit note_nontransactional_state libraries::summary libraries::update_pins random::save
    statements::before_execution statements::note_completion log_position::durable
    planner::dispatch set_rel_pathlist::dispatch create_upper_paths::dispatch storage_manager::blocks
    executor_start::dispatch executor_end::dispatch object_access::dispatch drain::hold_if_late read_lease::wait
    transaction::dispatch on_transaction_event commit_guard::hold_signals commit_guard::release
    asynchronous::begin asynchronous::finish has_only_known_libraries
    load::accounting Statement::set QueryTable::charge normalize_into
    process_utility::dispatch wal::commit_wait flush_notices::kill recycling::pwrite log_position::flushed
";

fn main() -> std::io::Result<()> {
    let script = PathBuf::from(std::env::var_os("OUT_DIR").expect("Cargo sets it")).join("hot.ld");
    let sections: String = HOT.split_whitespace().map(sections_of).collect();
    std::fs::write(
        &script,
        format!("SECTIONS {{ .text.hot : {{\n{sections}}} }} INSERT BEFORE .text;\n"),
    )?;
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg-cdylib=-Wl,--strip-debug");
    println!("cargo:rustc-link-arg-cdylib=-T{}", script.display());
    Ok(())
}

/// Selects the code and the jump tables of the functions with this path, except for the `#[cold]` ones.
fn sections_of(path: &str) -> String {
    let mangled: String = path.split("::").map(|name| format!("{}{name}", name.len())).collect();
    format!("*(.text._*{mangled}* .rodata._*{mangled}*)\n")
}
