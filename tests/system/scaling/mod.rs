//! Serverless capacity, pauses and reader autoscaling.

mod autoscaling;
mod capacity;
mod examples;
mod memory;
mod paused_operations;
mod pausing;
