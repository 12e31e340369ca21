//! `aws_commons`, `aws_ml` and `aws_lambda` inside PostgreSQL.

mod batching;
mod extensions;
mod fixture;
mod functions;

use anyhow::Result;
use harness::Cluster;

use self::fixture::Fixture;

#[test]
fn batches_change_only_the_number_of_requests() -> Result<()> {
    let fixture = Fixture::new(Cluster::up_without_reader("aws-batches", &["autovacuum=off"])?)?;
    batching::listed_queries(&fixture)?;
    batching::generated_queries(&fixture)?;
    batching::sizes(&fixture)?;
    batching::hidden_rows(&fixture)?;
    batching::planning(&fixture)?;
    batching::concurrent_update(&fixture)
}

#[test]
fn the_extensions_work_as_in_aurora() -> Result<()> {
    let fixture = Fixture::new(Cluster::up("aws-extensions", &[])?)?;
    functions::values(&fixture)?;
    functions::encodings(&fixture)?;
    functions::errors_and_interrupts(&fixture)?;
    functions::lambda_forms(&fixture)?;
    extensions::listing(&fixture)?;
    extensions::privileges_and_dumps(&fixture)?;
    functions::readers_and_failover(&fixture)
}
