//! Sessions that move to another backend or instance.

pub mod detached;
mod endpoint;
mod interrupts;
pub mod kept_clients;
mod later_versions;
mod lost_clients;
mod lost_requests;
mod pooling_off;
mod retries;
mod sequences;
mod unnamed_statements;
