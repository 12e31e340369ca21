//! Parallel query beside stock PostgreSQL and DuckDB. An answer that differs from stock's fails the run.

mod analyst;
mod duckdb;
pub mod generated;
mod pair;
pub mod tpch;
mod transactions;
