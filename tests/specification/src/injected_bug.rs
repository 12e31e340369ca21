//! The rules that can be broken on purpose.

/// One broken rule. The numbers are those of the holes in `docs/internals/protocol.md`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// Step 5 changes the descriptor without looking whether it still says what was read (hole 1).
    NoCheckOfDescriptor,
    /// A recovery is content with one promise fewer.
    OnePromiseFewer,
    /// A batch links to the LSN before it, whatever epoch's (hole 2a).
    LinksByLsnAlone,
    /// A recovery takes a flush of any epoch for the next one of the chain that it follows (hole 2b).
    CandidateOfAnyEpoch,
    /// A recovery starts from the highest durable LSN announced in any epoch (hole 2c).
    DurableLsnOfAnyEpoch,
    /// The flush header does not say which groups have a part (hole 3).
    NoListOfParts,
    /// A recovery looks at what a segment holds before the segment promises (hole 6).
    LookBeforeFencing,
    /// Step 4 is skipped.
    SkippedCopying,
    /// A promise is not journaled before it is given (hole 4).
    ForgottenPromise,
    /// A batch is acknowledged before it is synced (hole 28).
    AcknowledgeBeforeSync,
    /// A segment that lost its disk goes on under its old name (hole 5).
    EmptyDiskUnderItsOldName,
    /// While two lists count, promises of either are enough: the Aurora paper's rule for reads (hole 7c).
    OrFence,
    /// The control plane changes the membership, and the writer counts by what it knows (hole 7a).
    ControlDrivenMembership,
    /// A writer's change of the membership is not bound to its epoch: the membership is an entry of its own (hole 7b).
    UnboundMembershipChange,
    /// The new member counts alone before it is complete (hole 7).
    LastStepTooEarly,
    /// A writer that undid a change and begins it again believes what it knew of the new member.
    CompletenessKeptOverUndo,
    /// A group that no recovered flush names is used without being fenced first: nobody knows its last batch (step 6).
    NoLateFence,
    /// A tail discards what is durable, whichever copy has it (hole 29).
    DiscardTooEarly,
    /// A fork counts epochs on by itself, and so does its source (hole 30).
    TwoCountersOfEpochs,
    /// A copy says how far it has folded when it tells how much it has, and shares its layers later (hole 31).
    FloorAskedBeforeSharing,
    /// A fork takes a group's last batch from one answer fewer than a read quorum (hole 32).
    OneReachFewer,
}
