//! Moves a serverless writer whose host has too little memory for it.
//!
//! Invariant: a move gains at least a quarter of the writer's size, or reaches its minimum, so a writer does not move back and forth.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use units::ByteCount;

use crate::failover::Cause;
use crate::hosts::Placement;

/// How long a writer's load must need more than it gets. It is longer than a past peak counts as a need.
pub const SHORTAGE_MIN: Duration = Duration::from_secs(90);
/// The same for a writer that does not even get its minimum.
const SHORTAGE_BELOW_MINIMUM_MIN: Duration = Duration::from_secs(5);

/// A writer that has less memory than it wants.
#[derive(Clone, Copy, Debug)]
pub struct Shortage {
    /// What it has.
    pub assigned: ByteCount,
    /// The minimum of its range.
    pub minimum: ByteCount,
    /// What its load needs.
    pub wanted: ByteCount,
    /// How long it has had too little.
    pub duration: Duration,
}

/// What another host can give to the writer.
#[derive(Clone, Debug)]
pub struct Offer {
    /// The memory that its other instances do not need.
    pub memory: ByteCount,
    /// The cluster's serverless reader there. Without one, a new instance takes over.
    pub reader: Option<String>,
}

/// The planned failover that ends or eases a shortage, given the offers by host.
pub fn relocate(placement: &Placement, shortage: Shortage, offers: &BTreeMap<String, Offer>) -> Option<Cause> {
    let worthwhile = shortage.assigned.0 + shortage.assigned.0 / 4;
    let (delay, required) = match shortage.assigned < shortage.minimum {
        true => (SHORTAGE_BELOW_MINIMUM_MIN, worthwhile.min(shortage.minimum.0)),
        false => (SHORTAGE_MIN, worthwhile),
    };
    let writer = placement.writer().filter(|_| delay <= shortage.duration)?;
    let usable = |offer: &Offer| offer.memory.min(shortage.wanted);
    let (host, offer) = (placement.available().filter(|host| *host != writer.host))
        .filter_map(|host| offers.get_key_value(host))
        .filter(|(_, offer)| required <= usable(offer).0)
        .min_by_key(|(_, offer)| Reverse((usable(offer), offer.reader.is_some(), offer.memory)))?;
    Some(match offer.reader.clone() {
        target @ Some(_) => Cause::Requested { target },
        None => Cause::Relocation { host: host.clone() },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{host, placement};

    #[test]
    fn a_lasting_shortage_moves_the_writer_to_a_reader_that_suffices_or_else_to_the_largest_host() {
        let mut placement = placement(&["a1", "b1", "c1"], &["a1", "b1"]);
        let offers = [("a1", 99, None), ("b1", 24, Some("i1".to_owned())), ("c1", 64, None)];
        let offers = offers.map(|(host, memory, reader)| {
            (
                host.to_owned(),
                Offer {
                    memory: ByteCount(memory),
                    reader,
                },
            )
        });
        let decide = |placement: &Placement, sizes: [u64; 3], seconds| {
            let ([assigned, minimum, wanted], duration) = (sizes.map(ByteCount), Duration::from_secs(seconds));
            relocate(
                placement,
                Shortage {
                    assigned,
                    minimum,
                    wanted,
                    duration,
                },
                &offers.clone().into(),
            )
        };
        let promotion = Some(Cause::Requested {
            target: Some("i1".into()),
        });
        assert_eq!(decide(&placement, [16, 1, 24], 89), None);
        assert_eq!(decide(&placement, [16, 1, 24], 90), promotion);
        assert_eq!(decide(&placement, [16, 1, 17], 90), None);
        assert_eq!(decide(&placement, [16, 17, 17], 5), promotion);
        assert_eq!(
            decide(&placement, [16, 1, 99], 90),
            Some(Cause::Relocation { host: "c1".into() })
        );
        host(&mut placement, "c1").is_eligible = false;
        assert_eq!(decide(&placement, [16, 1, 99], 90), promotion);
        assert_eq!(decide(&placement, [22, 1, 99], 90), None);
    }
}
