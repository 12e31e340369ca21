//! Global databases, whose regions `harness::regions` builds from namespaces.

mod absence;
mod backups;
mod clocks;
mod commands;
mod host_loss;
mod joining;
mod links;
mod receivers;
mod rivals;
mod rpo;
mod sessions;
mod stream;
mod surplus;
mod switchover;
mod transfers;
mod upkeep;
