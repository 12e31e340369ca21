//! Global databases, whose regions `harness::regions` builds from namespaces.

mod links;
mod clocks;
mod host_loss;
mod rivals;
