//! What a history is checked for, and what it reports.

use crate::tally::Tally;

/// What `docs/internals/protocol.md` promises of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Promise {
    /// What was acknowledged is in the history of every later timeline; two writers never acknowledge one LSN.
    AcknowledgedStays,
    /// Two writers never both get acknowledgements for one timeline.
    OneWriterAnEpoch,
    /// What a reader was shown is in the history of every later timeline.
    ShownStays,
    /// What was acknowledged, and all of an opened history, lies synced on a write quorum.
    QuorumKeeps,
    /// Histories end where a record ends; no flush and no record is half in one.
    FlushesAreWhole,
    /// The durable LSN only goes forward within a timeline.
    DurableNeverGoesBack,
    /// No copy ever knows a timeline that the volume's descriptor does not have.
    DescriptorLeads,
    /// A page shows exactly the visible records up to an LSN: at least those that are needed, none above the read point, none
    /// from an abandoned branch.
    PagesAreExact,
    /// A copy of a fork that has a vote shows exactly the history up to the cut, whatever becomes of its source.
    ForksAreExact,
    /// No copy gives up what was durable within the retention window.
    WindowIsKept,
    /// An archive gives exactly what users saw at a time, or says that it does not have that time.
    ArchivesAreExact,
    /// The store has every object that its newest list names.
    NamedObjectsStay,
    /// A restore that was not refused finds its objects until it gives its lease up.
    RestoresKeepTheirObjects,
    /// Within the backlog an archive has no gap. Once faults have stopped it has everything, and its store nothing else.
    ArchivesCatchUp,
    /// What a copy promised or acknowledged it still knows after a power cut.
    PowerTakesNothing,
    /// No assertion of the shipping code fails, and no sound disk cannot be used.
    AssertionsHold,
    /// Once faults have stopped, the volume opens and its copies become equal.
    CopiesBecomeEqual,
    /// Once faults have stopped, every sound node completes its re-encryption.
    EncryptionCompletes,
    /// No restart of a storage node costs a protection group its write quorum.
    PlannedStepsKeepQuorums,
    /// No automatic failover replaces a writer that is committing.
    CommittingWriterStays,
    /// No reader that serves reads is promoted or restarted without a write quorum.
    ServingReadersStay,
    /// Once faults have stopped, every failover and restart ends, one writer commits, and all readers serve.
    PlansEnd,
    /// Of the hosts that replace a lost writer at the same time, only one succeeds.
    OneFailoverWins,
    /// While a connected majority of the hosts can write, some writer commits within a bound.
    SomeWriterCommits,
    /// No two regions take the same epoch.
    EpochsAreUnique,
    /// A region commits nothing after it has handed over.
    OneRegionWrites,
    /// The log of a region's volume is a prefix of its history's.
    LogsFollowHistories,
    /// A secondary receives only what was durable in the primary region.
    OnlyDurableLogLeaves,
    /// No commit is acknowledged while every secondary lacks log that is older than the RPO.
    RpoIsKept,
    /// Once faults have stopped, exactly one region writes, and all others have its log.
    RegionsConverge,
}

impl Promise {
    pub(crate) fn broken(self, what: String) -> (Promise, String) {
        (self, what)
    }
}

/// What a history without a violation was made of.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Report {
    /// Everything that happened.
    pub steps: u64,
    /// Messages delivered, effects on disks, and ticks that did something.
    pub events: u64,
    /// Timelines that were opened after the first.
    pub timelines: usize,
    /// Flushes that were acknowledged.
    pub flushes: usize,
    /// Pages that were read and found exact.
    pub pages: usize,
    /// Openings that stopped since the metadata store had gone back in time.
    pub outdated_stops: u64,
    /// How often a copy took what it lacked from the layers of others.
    pub layered: u64,
    /// Copies that took the place of others.
    pub replaced: u64,
    /// Replacements that were taken back.
    pub taken_back: u64,
    /// Groups that were given new copies while the volume was opened.
    pub rebuilt: u64,
    /// Copies that got back what they had lost, and their vote with it.
    pub repaired: u64,
    /// Groups that were added under load.
    pub grown: u64,
    /// Steps of re-encryption.
    pub reencryption_steps: u64,
    /// Requests that were refused because a key was missing.
    pub key_refusals: u64,
    /// Full copies of forks that were found exact in the end.
    pub heirs: u64,
    /// Pages that were read as of an earlier reign within a window, and found exact.
    pub past_pages: u64,
    /// Restores that got everything out of an archive.
    pub restores: u64,
    /// The most gaps that an archive had at once.
    pub gaps: u64,
    /// What the planner did, if it ran.
    pub planner: PlannerReport,
    /// What the regions did, if there were several.
    pub global: GlobalReport,
    /// What went wrong, how often, and in which states.
    pub tally: Tally,
    /// A hash over every event: equal seeds give equal histories.
    pub history: u64,
}

/// What happened in a history of a global database.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct GlobalReport {
    /// Flushes that a receiver took from a stream.
    pub streamed_flushes: u64,
    /// Subscriptions that a receiver gave up for another segment.
    pub segment_switches: u64,
    /// Terms that began with a hand-over.
    pub switchovers: u64,
    /// Pending switchovers that were cancelled.
    pub cancels: u64,
    /// Terms that began with a failover.
    pub failovers: u64,
    /// Diverged volumes that were forked at the common end.
    pub rewinds: u64,
    /// Diverged volumes that had to be seeded again.
    pub reseeds: u64,
    /// Transfers that continued a volume after the journals had moved on.
    pub catch_ups: u64,
    /// Transfers that a later epoch continued.
    pub resumed_transfers: u64,
    /// Steps of instances whose epoch was superseded.
    pub zombie_steps: u64,
    /// Steps in which commits waited for the RPO.
    pub rpo_waits: u64,
}

/// What the planner did in a history, and what it had to cope with.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct PlannerReport {
    /// Readers that became the writer.
    pub promotions: u64,
    /// New instances that became the writer.
    pub new_instances: u64,
    /// Failovers that did not take place for lack of a write quorum.
    pub failovers_withheld: u64,
    /// Interrupted failovers that were completed from the name in the metadata store.
    pub failovers_completed_later: u64,
    /// Names that the metadata store recorded without the agent learning of it.
    pub unknown_outcomes: u64,
    /// Instances that the failure detector had killed.
    pub failures_detected: u64,
    /// Restarts of instances and storage nodes.
    pub restarts: u64,
    /// Restarts that were refused for lack of a quorum.
    pub restarts_refused: u64,
    /// Plans that were not committed because another one came first.
    pub stale_plans: u64,
    /// Times that the agent died.
    pub agent_deaths: u64,
}
