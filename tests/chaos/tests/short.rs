//! A short run with the seed of the tests. It prints the seed, and how to run it again.

use std::time::Duration;

use anyhow::{Result, ensure};

/// Fewer acknowledged transactions would show nothing.
const ACKNOWLEDGED_MIN: usize = 50;

#[test]
fn nothing_acknowledged_is_lost_while_everything_fails_and_returns() -> Result<()> {
    let seed = test_support::seed();
    let summary = chaos::run(chaos::Options {
        seed,
        length: Duration::from_secs(test_support::scaled(15, 45)),
        tails: !seed.is_multiple_of(2),
        readers: (seed % 3) as usize,
        rewinds: false,
        keep: false,
    })?;
    println!("{summary}");
    ensure!(
        ACKNOWLEDGED_MIN <= summary.totals.acknowledged && 0 < summary.totals.readings,
        "too little happened: {summary}"
    );
    Ok(())
}
