//! Global databases, whose regions `harness::regions` builds from namespaces.

mod clocks;
mod host_loss;
mod links;
mod rivals;
