//! Outgoing logical replication, which `rds.logical_replication` switches on.
//!
//! `docs/internals/decisions/0028-slots-travel-in-the-wal.md` describes the design.

pub mod consumer;
mod functions;
mod gate;
pub mod privileges;
pub mod publications;
pub mod settings;
mod slot_log;
mod slot_table;
pub mod stored_wal;
pub mod takeover;
mod worker;

/// Runs in the postmaster, also in that of a reader, which may become the writer.
pub fn install() {
    if settings::is_enabled() {
        gate::install();
        slot_log::install();
        functions::install();
        worker::install();
    }
}
