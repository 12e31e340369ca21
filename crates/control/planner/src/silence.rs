//! Decides when the writer of another host is replaced although no agent has seen it die.
//!
//! Each host's agent decides for itself, and offers only its own host, whose way to the storage nodes it can confirm. The hosts
//! take turns, so that the best reader usually wins. The compare-and-swap of the writer's name admits only one of them.
//!
//! Invariants:
//! - A silent agent is only a reason to ask. The storage nodes decide: those that have not heard the writer for a lease term must
//!   leave it no write quorum.
//! - A storage node that does not answer is assumed to hear the writer, unless the writer's host cannot reach its host either,
//!   and the writer claims no write quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use units::SegmentId;
use volume::descriptor::GroupDescriptor;
use wire_format::lease::LEASE_TERM;

use crate::failover::Cause;
use crate::hosts::Placement;
use crate::reachability::{REPORT_INTERVAL, Reachability, SILENCE_MAX};

/// How long a newly named writer has to reach the storage nodes, which have not heard any writer until then.
const NAMING_GRACE: Duration = Duration::from_secs(5);
/// How long a host leaves the failover to the host before it.
const TURN: Duration = Duration::from_millis(1500);
/// The storage nodes are asked once the writer's host has been silent for this long, which is before the lease can expire.
pub const SUSPECT_AFTER: Duration = Duration::from_secs(1);

/// One host's examination of a suspect writer.
#[derive(Clone, Copy, Default, Debug)]
pub struct Examination {
    /// When this host first found the lease expired.
    expired_at: Option<Duration>,
}

/// What follows from one survey of the storage nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Survey them again after this time, if the writer is still suspect.
    Wait(Duration),
    /// Run this failover.
    TakeOver(Cause),
}

impl Examination {
    /// Takes the result of a survey: the time for which the writer has been [unheard](unheard_for).
    pub fn step(&mut self, unheard: Duration, placement: &Placement, own: &str, now: Duration) -> Verdict {
        if unheard < LEASE_TERM {
            self.expired_at = None;
            return Verdict::Wait(LEASE_TERM - unheard);
        }
        let expired_for = now - *self.expired_at.get_or_insert(now);
        take_over(placement, own, expired_for).map_or(Verdict::Wait(REPORT_INTERVAL), Verdict::TakeOver)
    }
}

/// Whether the agent of a writer's host cannot be relied on to replace it. This agent has known that writer for `named_for`.
pub fn is_suspect(
    hosts: &Reachability,
    host: &str,
    named_for: Duration,
    is_meant_to_run: impl FnOnce() -> bool,
    now: Duration,
) -> bool {
    NAMING_GRACE <= named_for
        && (SUSPECT_AFTER <= hosts.silence_of(host, now) || (hosts.is_partitioned(host, now) && is_meant_to_run()))
}

/// The silence that is presumed of a storage node on `node_host` that does not answer. Without it, a lost host would count for a
/// writer that some of the other hosts still hear, and that writer would never be replaced.
pub fn presumed_silence(
    hosts: &Reachability,
    writer_host: &str,
    node_host: &str,
    claims_quorum: bool,
    now: Duration,
) -> Option<Duration> {
    // The report may only mean that the agent of that host has died.
    (hosts.reported_by(writer_host, now)?.contains(node_host) && !claims_quorum).then_some(SILENCE_MAX)
}

/// For how long the writer has certainly had no write quorum, given how long ago some segments of the first group heard it.
pub fn unheard_for(group: &GroupDescriptor, silences: &BTreeMap<SegmentId, Duration>) -> Duration {
    let membership = group.membership();
    let had_no_quorum = |period: &Duration| {
        let may_have_heard = |segment: &SegmentId| silences.get(segment).is_none_or(|silence| silence < period);
        !membership.writable(&BTreeSet::from_iter(
            membership.segments().into_iter().filter(may_have_heard),
        ))
    };
    silences
        .values()
        .copied()
        .filter(had_no_quorum)
        .max()
        .unwrap_or_default()
}

/// The failover that the agent of `own` runs once the writer's lease has been expired for this long, if it is that host's turn.
///
/// The hosts with readers come first, by promotion tier. After them, each host may start a new instance. Hosts that are
/// avoided follow in the same order.
pub(crate) fn take_over(placement: &Placement, own: &str, expired_for: Duration) -> Option<Cause> {
    let writer = placement.writer().filter(|writer| writer.host != own)?;
    let best_tier = |host: &str| {
        placement
            .instances
            .iter()
            .filter(|one| one.host == host)
            .filter_map(|one| one.tier)
            .min()
    };
    let others = placement
        .hosts
        .iter()
        .filter(|(name, host)| host.is_up && **name != writer.host);
    let mut promoting = Vec::from_iter(others.filter_map(|(name, _)| Some((best_tier(name)?, name.as_str()))));
    promoting.sort_unstable();
    let starting = placement.available().filter(|host| *host != writer.host);
    let turns = (promoting.iter().map(|(_, host)| (*host, false))).chain(starting.map(|host| (host, true)));
    let mut turns = Vec::from_iter(turns);
    turns.sort_by_key(|(host, _)| placement.hosts[*host].is_avoided);
    let begun = turns
        .into_iter()
        .zip(0..)
        .take_while(|(_, index)| TURN * *index <= expired_for);
    let ((_, may_start_instance), _) = begun.filter(|((host, _), _)| *host == own).last()?;
    let readers = placement.instances.iter().filter(|one| one.host == own);
    Some(Cause::WriterLost {
        writer: writer.name.clone(),
        readers: readers.map(|reader| reader.name.clone()).collect(),
        may_start_instance,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{NODES, host, placement, segment_on, volume};

    #[test]
    fn three_segments_must_report_the_silence_and_a_missing_answer_counts_for_the_writer() {
        let unheard = |seconds: &[u64]| {
            let silences = NODES
                .map(segment_on)
                .into_iter()
                .zip(seconds.iter().copied().map(Duration::from_secs));
            unheard_for(&volume().groups[0], &silences.collect()).as_secs()
        };
        assert_eq!(unheard(&[]), 0);
        assert_eq!(unheard(&[9, 9]), 0);
        assert_eq!(unheard(&[9, 9, 0, 0, 0, 0]), 0);
        assert_eq!(unheard(&[9, 2, 7, 0]), 2);
        assert_eq!(unheard(&[9, 8, 7, 6, 5, 4]), 7);
    }

    #[test]
    fn hosts_with_readers_come_first_by_tier_and_new_instances_last() {
        let mut placement = placement(&["a1", "b1", "c1", "c2"], &["a1", "b1", "c1"]);
        placement.instances[2].tier = Some(0);
        let turns = |placement: &Placement, own| -> String {
            let letter = |turn| match take_over(placement, own, TURN * turn) {
                Some(Cause::WriterLost {
                    may_start_instance: true,
                    ..
                }) => 'n',
                Some(_) => 'r',
                None => '-',
            };
            (0..5).map(letter).collect()
        };
        let all = ["a1", "b1", "c1", "c2"].map(|own| turns(&placement, own));
        assert_eq!(all, ["-----", "-rnnn", "rrrnn", "----n"]);
        host(&mut placement, "c1").is_avoided = true;
        assert_eq!(turns(&placement, "c1"), "---rn");
        host(&mut placement, "c1").is_up = false;
        assert_eq!(turns(&placement, "b1"), "rnnnn");
    }
}
