//! Read replicas on the shared volume.

mod cluster_functions;
mod pgvector;
mod read_only;
mod reader_limits;
pub mod replicas;
mod without_writer;
