//! Global databases, whose regions `harness::regions` builds from namespaces.

mod absence;
mod backups;
mod clocks;
mod commands;
mod host_loss;
mod joining;
mod links;
mod rivals;
mod sessions;
mod stream;
mod surplus;
mod transfers;
mod upkeep;
