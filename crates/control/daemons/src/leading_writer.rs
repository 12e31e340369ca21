//! Chooses which of several writers gets the clients of the cluster endpoint.
//!
//! It is the one with the lowest epoch, which has been serving for the longest time. So the proxies of all hosts agree, and a
//! writer that joins moves no client.

use std::time::{Duration, Instant};

/// How long a writer has to be available before it displaces one that serves. A writer that was frozen needs a moment to notice
/// that it is fenced.
const DISPLACEMENT_DELAY: Duration = Duration::from_secs(3);

/// The epoch of the chosen writer, and the last time at which it was the lowest.
#[derive(Default)]
pub(crate) struct LeadingWriter(Option<(u64, Instant)>);

impl LeadingWriter {
    /// Returns one of the epochs of the available writers.
    pub(crate) fn choose(&mut self, epochs: &[u64], now: Instant) -> Option<u64> {
        let lowest = *epochs.iter().min()?;
        let stays =
            |(epoch, at): &(u64, Instant)| lowest < *epoch && epochs.contains(epoch) && now < *at + DISPLACEMENT_DELAY;
        Some(self.0.insert(self.0.filter(stays).unwrap_or((lowest, now))).0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_that_returns_for_a_moment_moves_no_client() {
        let (mut leading, began) = (LeadingWriter::default(), Instant::now());
        let mut choose = |epochs: &[u64], seconds| leading.choose(epochs, began + Duration::from_secs(seconds));
        assert_eq!(choose(&[7, 5], 0), Some(5));
        assert_eq!(choose(&[7, 9], 1), Some(7));
        assert_eq!(choose(&[7, 5], 2), Some(7));
        assert_eq!(choose(&[7, 5], 5), Some(5));
        assert_eq!(choose(&[], 6), None);
    }
}
