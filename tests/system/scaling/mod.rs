//! Serverless capacity, pauses and reader autoscaling.

mod autoscaling;
mod capacity;
mod memory;
mod pausing;
