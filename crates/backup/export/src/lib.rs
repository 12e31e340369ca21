//! Turns the tables of a PostgreSQL database into CSV or Parquet files.
//!
//! [`tables`] reads the catalog. An [`Extraction`] has the `COPY` statement for one table, and cuts its output into files.
//!
//! Invariants:
//! - This crate has no connection, process or store. Its caller runs the statements and writes the files.
//! - The same rows make the same files, so an interrupted export can be repeated.

mod catalog;
mod columns;
mod csv;
mod extraction;
mod row_groups;

pub use catalog::{SESSION_SETTINGS, Sql, Table, databases, tables};
pub use extraction::Extraction;
