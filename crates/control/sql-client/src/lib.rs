//! SQL connections to a cluster of either engine.
