//! What readers keep the floor from.
//!
//! Invariants:
//! - The floor stays at or below every hold that has not lapsed.
//! - A reign begins with a hold on everything for each reader, until that reader says what it needs.
//! - No reader keeps old versions for longer than its lease, or further back than the limit.

use std::collections::BTreeMap;
use std::time::Duration;

use units::Lsn;

#[derive(Debug)]
struct Hold {
    /// `None`: the reader has not spoken in this reign.
    at: Option<Lsn>,
    renewed: Duration,
}

/// The holds of one reign. Times count from its beginning.
#[derive(Debug)]
pub struct Holds {
    lease: Duration,
    bytes_max: u64,
    by_reader: BTreeMap<String, Hold>,
}

impl Holds {
    /// With these readers, which may still read what an earlier reign kept for them.
    pub fn new(lease: Duration, bytes_max: u64, readers: Vec<String>) -> Holds {
        let unheard = |name| {
            (
                name,
                Hold {
                    at: None,
                    renewed: Duration::ZERO,
                },
            )
        };
        Holds {
            lease,
            bytes_max,
            by_reader: readers.into_iter().map(unheard).collect(),
        }
    }

    /// A reader reads nothing below `at`.
    pub fn renew(&mut self, now: Duration, reader: &str, at: Lsn) {
        self.by_reader.insert(
            reader.to_owned(),
            Hold {
                at: Some(at),
                renewed: now,
            },
        );
    }

    /// Ends the hold of an instance that is no reader any more.
    pub fn release(&mut self, reader: &str) {
        self.by_reader.remove(reader);
    }

    /// Ends the holds that are too old or too far behind, and names their readers.
    pub fn lapse(&mut self, now: Duration, durable: Lsn) -> Vec<String> {
        let mut lapsed = Vec::new();
        self.by_reader.retain(|reader, hold| {
            let behind = hold.at.map_or(0, |at| durable.raw().saturating_sub(at.raw()));
            let stays = now.saturating_sub(hold.renewed) <= self.lease && behind <= self.bytes_max;
            lapsed.extend((!stays).then(|| reader.clone()));
            stays
        });
        lapsed
    }

    /// The highest floor that they permit.
    pub fn lowest(&self) -> Lsn {
        let held = self.by_reader.values().map(|hold| hold.at.unwrap_or(Lsn::ZERO));
        held.min().unwrap_or(Lsn::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    #[test]
    fn a_new_reign_keeps_everything_until_each_reader_has_spoken_or_lapsed() {
        let mut holds = Holds::new(LEASE, 100, vec!["awake".to_owned(), "asleep".to_owned()]);
        holds.renew(LEASE, "awake", Lsn::from_raw(950));
        assert!(holds.lapse(LEASE, Lsn::from_raw(1000)).is_empty());
        assert_eq!(holds.lowest(), Lsn::ZERO);
        assert_eq!(holds.lapse(2 * LEASE, Lsn::from_raw(1050)), ["asleep"]);
        assert_eq!(holds.lowest(), Lsn::from_raw(950));
        assert_eq!(holds.lapse(2 * LEASE, Lsn::from_raw(1051)), ["awake"]);
        assert_eq!(holds.lowest(), Lsn::MAX);
    }
}
