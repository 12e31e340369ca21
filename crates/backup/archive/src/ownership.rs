//! How a directory recognizes its own archive, also after the store went back in time.
//!
//! Every manifest has a random token. The tokens of one run of the archiver share their upper half, so one token per run is enough
//! to recognize all older manifests. A later one must match exactly: a directory that was put back to an earlier state
//! reuses epochs that the archive has with other log.

use crate::format::Manifest;

const RUN_MASK: u64 = u64::MAX << 32;
/// Earlier runs whose manifests are recognized.
const RUNS_MAX: usize = 256;

/// What a directory durably remembers of its writes to one store.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Ownership {
    /// One token of each earlier run, then those of the manifests that may be the newest.
    pub tokens: Vec<u64>,
    /// The number of the newest manifest that the store has acknowledged; zero if unknown.
    pub manifest: u64,
    /// The number of the newest damage report that the store has acknowledged.
    pub damage_report: u64,
}

impl Ownership {
    /// Whether this directory wrote the manifest.
    pub(crate) fn wrote(&self, manifest: &Manifest) -> bool {
        let is_older =
            manifest.number <= self.manifest && self.tokens.iter().any(|own| is_same_run(*own, manifest.token));
        !manifest.is_of_copies && (is_older || self.tokens.contains(&manifest.token))
    }

    /// Adds the token of the manifest that follows the one with the token `newest`.
    pub(crate) fn add(&mut self, newest: u64, token: u64) {
        // A manifest that an earlier process offered after the newest one may still arrive.
        let position = self.tokens.iter().position(|own| *own == newest);
        let recent = self.tokens.split_off(position.unwrap_or(0));
        self.tokens.dedup_by(|one, other| is_same_run(*one, *other));
        self.tokens.drain(..self.tokens.len().saturating_sub(RUNS_MAX));
        self.tokens.extend(recent.into_iter().chain([token]));
    }
}

/// A token of the run whose first token was `first`.
pub(crate) fn token_of_run(first: u64, random: u64) -> u64 {
    (first & RUN_MASK) | (random & !RUN_MASK)
}

fn is_same_run(one: u64, other: u64) -> bool {
    one & RUN_MASK == other & RUN_MASK
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(run: u64, number: u64) -> Manifest {
        let token = token_of_run(run << 32, number);
        Manifest {
            number,
            token,
            ..Manifest::default()
        }
    }

    #[test]
    fn older_manifests_are_recognized_by_their_run_and_newer_ones_are_not() {
        let (mut ownership, own) = (Ownership::default(), |number| manifest(1 + number / 100, number));
        for number in 1..250 {
            ownership.add(own(number - 1).token, own(number).token);
            ownership.manifest = number;
        }
        assert_eq!(ownership.tokens.len(), 5);
        assert!((1..250).all(|number| ownership.wrote(&own(number))));
        assert!(!ownership.wrote(&own(250)), "the directory was put back");
        assert!(!ownership.wrote(&manifest(9, 20)), "another directory wrote it");
    }
}
