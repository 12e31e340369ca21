//! Where the instances and the other proxies are, and what follows from the silence of some of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata_store::message::Instance;

/// The pause between two heartbeats. Silence is counted in these, so that a proxy does not blame others for its own pause.
pub(crate) const HEARTBEAT_PAUSE: Duration = Duration::from_millis(250);
/// A host is silent after one second,
const SILENT_TICKS: u32 = 5;
/// and lost after five.
const LOST_TICKS: u32 = 21;

/// The hosts of a cluster, as one of them sees them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topology {
    /// Without the role, the endpoints listen on loopback only.
    pub has_endpoint_role: bool,
    /// The other hosts that run a proxy.
    pub peers: BTreeSet<String>,
    /// The host of each instance that does not run here.
    pub remote_instances: BTreeMap<String, String>,
    /// The highest epoch that an instance reports as its own, and that instance.
    pub latest_writer: Option<(u64, Instance)>,
    /// Whether an instance on this host is a writer that can commit.
    pub has_working_writer: bool,
    /// Whether such a writer answers this host, wherever it runs.
    pub reaches_working_writer: bool,
}

/// How long the proxy of a host has not been heard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Liveness {
    Heard,
    /// It gets no more requests. Its sessions are given up as soon as their instance is.
    Silent,
    /// Its sessions are given up.
    Lost,
}

/// What the heartbeats of another proxy tell.
#[derive(Clone, Copy, Default)]
pub(crate) struct Contact {
    pub(crate) silent_ticks: u32,
    pub(crate) reaches_writer: bool,
}

impl Contact {
    pub(crate) fn liveness(self) -> Liveness {
        match self.silent_ticks {
            ..SILENT_TICKS => Liveness::Heard,
            SILENT_TICKS..LOST_TICKS => Liveness::Silent,
            LOST_TICKS.. => Liveness::Lost,
        }
    }
}

/// Counts the consecutive heartbeats at which another proxy has reached a writer that can commit, and this one has not.
#[derive(Default)]
pub(crate) struct Disadvantage(u32);

impl Disadvantage {
    /// Returns whether that has lasted for longer than news of a failover takes.
    pub(crate) fn tick(&mut self, reaches_writer: bool, peers: &[Contact]) -> bool {
        let does_better = |peer: &Contact| peer.liveness() == Liveness::Heard && peer.reaches_writer;
        self.0 = if !reaches_writer && peers.iter().any(does_better) {
            LOST_TICKS.min(self.0 + 1)
        } else {
            0
        };
        self.0 == LOST_TICKS
    }
}

impl Topology {
    /// Whether clients would fare better on another host. While no host reaches a writer, the endpoints hold them instead.
    pub(crate) fn is_cut_off(&self, peers: &[Contact], writer_host: Liveness, store_answers: bool) -> bool {
        let mut heard = peers
            .iter()
            .filter(|peer| peer.liveness() == Liveness::Heard)
            .peekable();
        let is_alone = !peers.is_empty() && heard.peek().is_none() && !store_answers && !self.has_working_writer;
        is_alone || (writer_host == Liveness::Lost && heard.any(|peer| peer.reaches_writer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_disadvantage_counts() {
        let mut disadvantage = Disadvantage::default();
        let mut ticks = |own, reaches_writer| {
            (1..100).find(|_| {
                disadvantage.tick(
                    own,
                    &[Contact {
                        silent_ticks: 0,
                        reaches_writer,
                    }],
                )
            })
        };
        assert_eq!(
            [ticks(false, false), ticks(false, true), ticks(true, true)],
            [None, Some(LOST_TICKS), None]
        );
    }

    #[test]
    fn an_endpoint_is_cut_off_only_if_another_one_may_do_better() {
        let contact = |silent_ticks, reaches_writer| Contact {
            silent_ticks,
            reaches_writer,
        };
        let (mut topology, lost) = (Topology::default(), contact(LOST_TICKS, true));
        assert!(topology.is_cut_off(&[lost, lost], Liveness::Heard, false));
        assert!(topology.is_cut_off(&[lost, contact(0, true)], Liveness::Lost, true));
        // A failover is under way.
        assert!(!topology.is_cut_off(&[lost, contact(0, true)], Liveness::Silent, false));
        assert!(!topology.is_cut_off(&[lost, contact(0, false)], Liveness::Lost, false));
        // It is the last proxy, or the only one.
        assert!(!topology.is_cut_off(&[lost], Liveness::Lost, true));
        assert!(!topology.is_cut_off(&[], Liveness::Heard, false));
        topology.has_working_writer = true;
        assert!(!topology.is_cut_off(&[lost, lost], Liveness::Heard, false));
    }
}
