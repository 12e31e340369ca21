//! The bounds of an exploration, and the rules that it can break.

/// How many commits and operator requests may still happen, in any region and at any time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub struct Orders {
    /// Each is one flush of one LSN.
    pub commits: u8,
    /// Each may be cancelled.
    pub switchovers: u8,
    /// They need no failure of the primary.
    pub failovers: u8,
    /// The primary removes a secondary, or a secondary itself.
    pub removals: u8,
}

/// One configuration. Crashes and message faults are unbounded.
#[derive(Clone, Copy, Debug)]
pub struct GlobalModel {
    /// Two or three. Region 0 is the first primary.
    pub regions_count: u8,
    /// The bounds.
    pub orders: Orders,
    /// The rule that is broken.
    pub bug: Option<Bug>,
}

/// Each breaks one rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// The regions have no shares of the epochs.
    EpochInTwoRegions,
    /// The feed carries log that is merely sent.
    FeedBeyondDurable,
    /// A switchover does not fence the old writer.
    UnfencedOldPrimary,
    /// A writer ignores a term that has replaced its own.
    DeposedPrimaryContinues,
    /// The primary hands over before the target has everything.
    EarlyHandOver,
    /// A receiver reports log that is merely sent.
    ReportBeyondDurable,
    /// The store accepts a decision of a superseded epoch.
    StaleEpochDecides,
    /// A superseded epoch acts on a decision that leaves the record unchanged.
    UnchangedDecisionNotStored,
    /// A stream follows its source region into later terms.
    StreamOutlivesTerm,
    /// A region with surplus commits follows the new primary without a rewind.
    NoRewind,
    /// A rewind keeps no clone.
    NoSurplusClone,
    /// A seeded volume keeps the history of the volume that it replaces.
    SeedKeepsOldHistory,
    /// The term with the highest epoch prevails, even a switchover over a failover.
    RankByEpochAlone,
    /// No region succeeds a primary that has been removed.
    NoSuccessor,
}

impl GlobalModel {
    pub(super) fn is(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}
