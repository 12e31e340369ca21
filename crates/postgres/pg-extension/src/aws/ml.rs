//! `aws_ml`: the functions that call models, and their batching.
//!
//! After planning, `plan` inserts a `Custom Scan (Model Batch)` where a function is called for every row. That node (`executor`) reads
//! rows ahead, and announces their calls (`batch`). The expressions are then evaluated row by row as usual. The first call sends the
//! announced ones with it, and the others find their results. A call that was not announced is sent alone.
//!
//! Invariants:
//! - A node reads only rows that the statement is certain to need unless it fails (`demand`), and announces only the calls that each
//!   of them makes (`expressions`). So no input is sent, and no expression is evaluated, that would not be without batching.
//! - Nothing with a side effect runs ahead (`effects`).
//! - A result is used only by the execution that requested it.

mod batch;
mod call;
mod demand;
mod effects;
pub mod execution;
pub mod executor;
mod expressions;
mod functions;
pub mod plan;
pub mod setting;
pub mod support;
