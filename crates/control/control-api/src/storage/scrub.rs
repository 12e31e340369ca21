//! Scrubbing: storage nodes verify all their files, and repair the damaged ones from their peers.

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::require;

/// Starts a scrub now, in addition to the daily one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScrubStorage {
    /// The node; all nodes if none is named.
    pub name: Option<String>,
    /// Waits until the scrub and the repairs have ended.
    pub waits: bool,
}

/// The result of [`ScrubStorage`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct ScrubReport {
    /// The nodes that have started a scrub.
    pub nodes: Vec<ScrubbedNode>,
    /// The nodes that did not answer.
    pub unreachable: Vec<UnreachableNode>,
}

/// A node that has started a scrub.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScrubbedNode {
    /// Its name.
    pub name: String,
    /// Null unless the request has waited.
    pub outcome: Option<ScrubOutcome>,
}

/// What one scrub has found.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScrubOutcome {
    /// How much it has read.
    pub bytes_checked: u64,
    /// The damaged files that it has found.
    pub files_damaged: u64,
    /// The files that were repaired meanwhile.
    pub files_repaired: u64,
    /// The segments that are excluded from the quorum at its end.
    pub segments_excluded: usize,
    /// A repair is still running.
    pub is_repairing: bool,
    /// Why it could not read everything.
    pub failure: Option<String>,
}

/// A node that did not answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnreachableNode {
    /// Its name.
    pub name: String,
    /// Why it did not.
    pub reason: String,
}

impl ScrubReport {
    /// Fails if a node did not answer, or is not known to be intact after its scrub.
    pub fn check(&self) -> Result<(), Error> {
        let describe = |node: &UnreachableNode| format!("{} did not answer: {}", node.name, node.reason);
        let unreachable: Vec<String> = self.unreachable.iter().map(describe).collect();
        require!(unreachable.is_empty(), Unavailable, "{}", unreachable.join("; ");
            "`borealis status` shows the storage nodes; repeat the scrub when they are available");
        let is_faulty = |outcome: &ScrubOutcome| outcome.failure.is_some() || outcome.segments_excluded != 0;
        let faulty = self
            .nodes
            .iter()
            .filter(|node| node.outcome.as_ref().is_some_and(is_faulty));
        let faulty: Vec<&str> = faulty.map(|node| node.name.as_str()).collect();
        require!(faulty.is_empty(), Corruption, "damaged or unreadable files remain on {}", faulty.join(", ");
            "`borealis status` shows whether they are being repaired");
        Ok(())
    }
}
