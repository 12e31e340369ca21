//! Global databases, whose regions `harness::regions` builds from namespaces.

mod links;
