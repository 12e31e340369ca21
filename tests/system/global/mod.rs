//! Global databases, whose regions `harness::regions` builds from namespaces.

mod clocks;
mod commands;
mod host_loss;
mod joining;
mod links;
mod rivals;
mod sessions;
mod stream;
mod upkeep;
mod absence;
mod backups;
mod surplus;
mod transfers;
