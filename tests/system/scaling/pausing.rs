//! Tests of pausing.
