//! Serverless capacity, pauses and reader autoscaling.

mod autoscaling;
mod capacity;
mod examples;
mod memory;
mod paused_operations;
mod pausing;

const PAUSE_SOON: &[&str] = &["capacity", "0.5-1", "--pause-after", "1s"];
