//! Tests of autoscaling.
