//! What several rounds say together.

use anyhow::{Context, Result};

/// The least, the middle and the most of some values.
pub struct Spread {
    /// The least.
    pub least: f64,
    /// The median.
    pub median: f64,
    /// The most.
    pub most: f64,
}

/// `None`: there are no values.
pub fn spread(values: &[f64]) -> Option<Spread> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let median = match sorted.len() {
        0 => return None,
        count if count % 2 == 1 => sorted[count / 2],
        count => (sorted[count / 2 - 1] + sorted[count / 2]) / 2.0,
    };
    Some(Spread {
        least: sorted[0],
        median,
        most: sorted[sorted.len() - 1],
    })
}

/// The median; of no values, not a number.
pub fn median(values: &[f64]) -> f64 {
    spread(values).map_or(f64::NAN, |spread| spread.median)
}

/// The indexes below `count` in the order of a round. It is reversed in every other one.
pub fn alternating(count: usize, round: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |step| {
        if round.is_multiple_of(2) {
            step
        } else {
            count - 1 - step
        }
    })
}

/// Measures each way once a round, every other round in the opposite order: none always has the machine as the same one left it.
pub fn in_turns<T: Copy, Value: Copy + Default, const N: usize>(
    rounds_count: usize,
    ways: [T; N],
    measure: impl Fn(T) -> Result<Value>,
) -> Result<Vec<[Value; N]>> {
    let round = |number: usize| {
        let mut values = [Value::default(); N];
        for at in alternating(N, number) {
            values[at] = measure(ways[at])?;
        }
        Ok(values)
    };
    (0..rounds_count).map(round).collect()
}

/// A cell of a table: the median, least and most of some ratios.
pub fn ratios(values: &[f64]) -> Result<String> {
    let all = spread(values).context("no round was run")?;
    Ok(format!("**{:.2}** ({:.2} to {:.2})", all.median, all.least, all.most))
}

/// Three cells of a table: the median, the 99th percentile and the maximum.
pub fn distribution(values: &[f64]) -> String {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let at = |percent: usize| {
        *sorted
            .get((sorted.len() * percent).div_ceil(100).saturating_sub(1))
            .unwrap_or(&f64::NAN)
    };
    format!("{:.2} | {:.2} | {:.2}", median(values), at(99), at(100))
}
