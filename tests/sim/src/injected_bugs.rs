//! Rules that are broken on purpose, to show that the simulator finds it.
//!
//! The shipping code has no switch for them: `broken.rs` hands it what it would have seen, or passes on what it would have
//! said, if the rule did not hold.

use crate::outcome::Promise;

/// What the histories have in common in which an injected bug is looked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Focus {
    Anything,
    OneGroup,
    Groups,
    Growth,
    Replacements,
    Corruption,
    Forks,
    Window,
    Archive,
    Planner,
    Hosts,
    Agents,
    Regions,
}

macro_rules! injected_bugs {
    ($($(#[doc = $words:literal])+ $variant:ident: $($promise:ident)|+,)*) => {
        /// A rule that is broken on purpose.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Broken {
            $($(#[doc = $words])+ $variant,)*
        }

        impl Broken {
            /// All of them.
            pub const ALL: &[Broken] = &[$(Broken::$variant,)*];

            /// What the rule is, in words.
            pub fn words(self) -> &'static str {
                match self {
                    $(Broken::$variant => concat!($($words),+).trim_ascii(),)*
                }
            }

            /// In which histories it is looked for: a rule of several groups shows only where there are several, and one that
            /// shows rarely is found sooner where histories are short.
            pub(crate) fn focus(self) -> Focus {
                match self {
                    Broken::OnePromiseFewer
                    | Broken::ShownBeforeDecided
                    | Broken::AsleepButServes
                    | Broken::StaleEpochTaken => Focus::OneGroup,
                    Broken::NewListAlone
                    | Broken::NewListFenced
                    | Broken::NewbornVotes
                    | Broken::ReplacedBeforeCopied
                    | Broken::ReplacedTooEarly => Focus::Replacements,
                    Broken::StripesBeforeSegments | Broken::StripesBeforeDescriptor => Focus::Growth,
                    Broken::MendsFromLaggards | Broken::LostLogLeftOut => Focus::Corruption,
                    Broken::ForkBelowFolded
                    | Broken::ForkOfLaggard
                    | Broken::SharedLayerRemoved
                    | Broken::TwoCountersOfEpochs => Focus::Forks,
                    Broken::WindowEndsWithReign => Focus::Window,
                    Broken::SilentAgentDecides | Broken::NameWithoutCompare | Broken::TurnsNeverPass => Focus::Agents,
                    Broken::FloorPassesArchive
                    | Broken::RemovedBeforeManifest
                    | Broken::LeaseIgnored
                    | Broken::UnlistedLeaseTrusted
                    | Broken::PlanOlderThanLease => Focus::Archive,
                    Broken::TruncationForgotten
                    | Broken::OtherGroupNotFenced
                    | Broken::NoListOfParts
                    | Broken::OneCopyTellsTheEnd => Focus::Groups,
                    Broken::SilentNodeCounted
                    | Broken::StalePlanCommitted
                    | Broken::SlowWriterFailedOver
                    | Broken::PromotionWithoutQuorum => Focus::Planner,
                    Broken::EpochInTwoRegions
                    | Broken::FeedBeyondDurable
                    | Broken::UnfencedOldPrimary => Focus::Regions,
                    _ => Focus::Anything,
                }
            }

            /// The promises that fail without the rule. Another one that fails may only show that nothing works any more.
            pub fn breaks(self) -> &'static [Promise] {
                match self {
                    $(Broken::$variant => &[$(Promise::$promise),+],)*
                }
            }
        }
    };
}

injected_bugs! {
    /// A node answers what a power cut can still take away.
    AnswerBeforeSync: QuorumKeeps | PowerTakesNothing,
    /// A promise is not journaled (hole 4).
    ForgetPromise: AcknowledgedStays | PowerTakesNothing,
    /// A node that lost its files comes back under its old name (hole 5).
    EmptyDiskVouches: QuorumKeeps | AcknowledgedStays,
    /// An opener looks at a segment without fencing it (hole 6).
    LookWithoutFencing: AcknowledgedStays | PowerTakesNothing,
    /// The record's change is not bound to what the opener read (hole 1).
    LooseSwap: DescriptorLeads | AcknowledgedStays,
    /// An unknown outcome of the record's change is taken for a success (hole 1).
    UnknownSwapBelieved: DescriptorLeads | AcknowledgedStays,
    /// Batches link by LSN alone instead of (epoch, LSN) (hole 2a).
    LinksByLsn: QuorumKeeps | PowerTakesNothing,
    /// An opener takes flushes of any reign for the end of the log (hole 2b).
    CandidateOfAnyEpoch: FlushesAreWhole | QuorumKeeps,
    /// Single batches are acknowledged, not complete prefixes.
    BatchesCounted: QuorumKeeps | PowerTakesNothing,
    /// Three copies are taken for a write quorum.
    ThreeAcknowledge: QuorumKeeps | AcknowledgedStays,
    /// Two promises are taken for enough.
    OnePromiseFewer: AcknowledgedStays | ShownStays,
    /// A segment takes log of a reign that it promised to refuse.
    StaleEpochTaken: AcknowledgedStays | PowerTakesNothing,
    /// An opener does not copy what it found to a write quorum before it writes (step 4).
    NoCopying: QuorumKeeps,
    /// The new timeline branches one flush too low.
    BranchOffByOne: AcknowledgedStays,
    /// Readers are shown what an opener found before the record is changed (hole 12).
    ShownBeforeDecided: ShownStays,
    /// The durable LSN stands inside a record (hole 26).
    BoundaryIgnored: FlushesAreWhole,
    /// What was sent is announced as durable.
    AnnouncedBeforeDurable: QuorumKeeps | AcknowledgedStays | FlushesAreWhole | PagesAreExact,
    /// A batch that the full disk did not take is acknowledged.
    FullDiskIgnored: QuorumKeeps | PowerTakesNothing,
    /// A sync failed, and the node goes on as if it had not (hole 28).
    FailedSyncTrusted: QuorumKeeps | PowerTakesNothing,
    /// A node that starts answers with what it read back, without syncing it first (hole 28).
    StartsUnsynced: QuorumKeeps | PowerTakesNothing,
    /// A copy that found rot below what it acknowledged votes nevertheless (hole 5).
    RotForgotten: QuorumKeeps | AcknowledgedStays | PagesAreExact,
    /// A copy that lost something takes it from peers that do not have all of it themselves.
    MendsFromLaggards: PagesAreExact | CopiesBecomeEqual,
    /// A file of the journal is written anew without the batches that it lost, although the segment needs them.
    LostLogLeftOut: PowerTakesNothing | QuorumKeeps | CopiesBecomeEqual,
    /// What is not durable is folded into images (hole 22).
    FoldsAboveDurable: PagesAreExact,
    /// A page that was read ahead is believed to be as new as its read point, whatever its copy had to be complete up to.
    AsNewAsItsReadPoint: PagesAreExact,
    /// A segment gives pages without looking at how complete it is (hole 20).
    NeededIgnored: PagesAreExact,
    /// A segment reads up to the read point, over holes in what it has.
    ReadsOverHoles: PagesAreExact,
    /// A segment that does not know the reader's timeline reads along its own (hole 21).
    AsleepButServes: PagesAreExact,
    /// A segment reads along a timeline that was left (hole 21).
    LeftTimelineRead: PagesAreExact,
    /// The floor is raised over readers' read points, and segments read below it (hole 23).
    BelowTheFloor: PagesAreExact,
    /// A copy counts as whole although nothing of what it took from the layers of others was written.
    CopyLeavesOut: PagesAreExact | CopiesBecomeEqual,
    /// The journal recycles batches before a synced state says that the segment is complete without them.
    RecyclesTooEarly: PowerTakesNothing | QuorumKeeps | CopiesBecomeEqual,
    /// Of two lists of copies only the new one is counted (hole 7).
    NewListAlone: QuorumKeeps | AcknowledgedStays,
    /// Of two lists of copies an opener fences only the new one (hole 7).
    NewListFenced: AcknowledgedStays | QuorumKeeps,
    /// A copy that is not whole yet acknowledges and votes (holes 7 and 9).
    NewbornVotes: QuorumKeeps | PowerTakesNothing | AcknowledgedStays,
    /// An opening records new copies in the place of lost ones before they have anything (hole 8).
    ReplacedBeforeCopied: QuorumKeeps | AcknowledgedStays,
    /// The record has the new list alone before the new copy is whole (hole 7).
    ReplacedTooEarly: QuorumKeeps | AcknowledgedStays,
    /// Stripes are assigned to a group whose segments do not exist.
    StripesBeforeSegments: QuorumKeeps | CopiesBecomeEqual,
    /// Stripes are assigned to a group that the record does not name (hole 7).
    StripesBeforeDescriptor: DescriptorLeads,
    /// What is truncated or dropped is not told to the other groups that have some of it (hole 16).
    TruncationForgotten: PagesAreExact,
    /// A group that a flush names is looked at without fencing it (hole 6).
    OtherGroupNotFenced: AcknowledgedStays | PowerTakesNothing | QuorumKeeps,
    /// Flush headers do not say which groups have a part (hole 3).
    NoListOfParts: QuorumKeeps | FlushesAreWhole | CopiesBecomeEqual,
    /// A group that was asleep goes on from what one copy says (hole 3: a late fence hears three).
    OneCopyTellsTheEnd: QuorumKeeps | PowerTakesNothing | PagesAreExact,
    /// A clone or a backtrack begins with layers that are folded above its branch (hole 31).
    ForkBelowFolded: ForksAreExact,
    /// A fork takes the layers of a copy that lacks some of its group's log below the cut (hole 32).
    ForkOfLaggard: ForksAreExact,
    /// A layer's file goes when one segment gives it up, although another one names it.
    SharedLayerRemoved: ForksAreExact | PagesAreExact | PowerTakesNothing,
    /// A fork counts its epochs on from its cut, as its source does (hole 30).
    TwoCountersOfEpochs: ForksAreExact,
    /// A reign raises the floor before it has read when the volume was durable up to where.
    WindowEndsWithReign: WindowIsKept,
    /// The floor passes the archive, and the archiver does not hear of it.
    FloorPassesArchive: ArchivesAreExact,
    /// Objects are removed before the list that does without them is in the store.
    RemovedBeforeManifest: NamedObjectsStay,
    /// A sweep does not look for leases.
    LeaseIgnored: RestoresKeepTheirObjects,
    /// A restore relies on a lease that the store does not list yet.
    UnlistedLeaseTrusted: RestoresKeepTheirObjects,
    /// A restore does not look whether the archive has given its plan up before the lease was there.
    PlanOlderThanLease: RestoresKeepTheirObjects,
    /// Before it restarts a storage node, the planner counts the nodes that did not answer towards the quorum.
    SilentNodeCounted: PlannedStepsKeepQuorums,
    /// A plan is committed although another one was committed after its observations began.
    StalePlanCommitted: PlannedStepsKeepQuorums,
    /// The failure detector takes a writer that does not answer health checks for a frozen one.
    SlowWriterFailedOver: CommittingWriterStays,
    /// A reader is promoted although no write quorum has answered.
    PromotionWithoutQuorum: ServingReadersStay,
    /// An agent takes the silence of another host's agent for that of its writer.
    SilentAgentDecides: CommittingWriterStays,
    /// An agent records the next writer without comparing the present one.
    NameWithoutCompare: OneFailoverWins,
    /// An agent forgets since when a lease has been expired, so only the first host ever has its turn.
    TurnsNeverPass: SomeWriterCommits,
    /// The metadata stores of the regions have no shares of the epochs.
    EpochInTwoRegions: EpochsAreUnique,
    /// A segment streams batches that it has synced and that are not durable.
    FeedBeyondDurable: OnlyDurableLogLeaves,
    /// A primary keeps writing after it has learned of a failover.
    UnfencedOldPrimary: RegionsConverge,
}
