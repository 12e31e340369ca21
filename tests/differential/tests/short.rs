//! A short run with the seed of the tests. It prints the seed, and how to run it again.

use std::time::Duration;

use anyhow::{Result, ensure};
use differential::Options;

#[test]
fn no_page_of_the_past_is_ever_shown() -> Result<()> {
    let summary = differential::run(Options {
        seed: test_support::seed(),
        steps: test_support::scaled(90, usize::MAX),
        // The short form ends after its steps, on a machine of any speed.
        length: Duration::from_secs(test_support::scaled(600, 60)),
    })?;
    println!("{summary}");
    ensure!(
        10 <= summary.changes && 10 <= summary.questions,
        "too little happened: {summary}"
    );
    Ok(())
}
