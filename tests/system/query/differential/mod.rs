//! Random schemas and queries give the same answers with parallel query on and off, in one snapshot.
//!
//! The seed decides the schemas, the rows and all statements. It does not decide how the sessions interleave.

mod edges;
mod expression;
mod fallbacks;
mod grammar;
mod round;
mod servers;
mod statement;
mod table;
mod times;
mod types;
mod visibility;
mod writes;

use anyhow::{Context, Result};
use chaos::random::Random;
use test_support::{SEED_VARIABLE, scaled, seed};

use round::{Coverage, Round};
use servers::Servers;

use super::server::skip_without_icu;

/// On a busy machine, storage may decline so many pages that the coverage takes more rounds.
const EXTRA_ROUNDS_MAX: u64 = 5;

#[test]
fn answers_do_not_depend_on_parallel_query() -> Result<()> {
    if skip_without_icu() {
        return Ok(());
    }
    let servers = Servers::start()?;
    let mut coverage = Coverage::default();
    let rounds_count = scaled(1, 8);
    for number in 0..rounds_count + EXTRA_ROUNDS_MAX {
        if rounds_count <= number && coverage.check().is_ok() {
            break;
        }
        run_round(&servers, number, &mut coverage)
            .with_context(|| format!("{SEED_VARIABLE}={}, round {number}", seed()))?;
    }
    println!("{coverage:?}");
    coverage.check()?;
    visibility::check(&servers)?;
    fallbacks::check(&servers)?;
    times::check(&servers)?;
    edges::check(&servers.admin)?;
    // A scan that panics in a storage node falls back to the backend, and its answer would not show that.
    Ok(())
}

/// The second half of a round sees rows from two pages of `pg_xact`. In the first round, these are the last page and the first.
fn run_round(servers: &Servers, number: u64, coverage: &mut Coverage) -> Result<()> {
    let random = &mut Random::of_part(seed(), number);
    let round = Round::new(servers, random)?;
    round.run(random, coverage)?;
    if number == 0 {
        visibility::wrap_around(servers)?;
    } else {
        servers
            .admin
            .sql("CALL consume_transaction_ids((txid_current() | 32767) - 100)")?;
    }
    round.run(random, coverage)
}
