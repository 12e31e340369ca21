//! Rules of `docs/internals/protocol.md` that a model breaks on purpose, to show that the properties notice.

use crate::configuration::{Configuration, PLAIN};
use crate::mistake::Mistake;
use crate::properties::{
    ACKNOWLEDGED_STAYS, EVERY_FENCE_CAN_GIVE, FORK_IS_AS_OF_ITS_CUT, HISTORY_IS_WHOLE, LATE_FENCE_SEES_THE_LAST_BATCH,
    Property,
};

impl Mistake {
    /// All of them.
    pub const ALL: [Mistake; 21] = [
        Mistake::NoCheckOfDescriptor,
        Mistake::OnePromiseFewer,
        Mistake::LinksByLsnAlone,
        Mistake::CandidateOfAnyEpoch,
        Mistake::DurableLsnOfAnyEpoch,
        Mistake::NoListOfParts,
        Mistake::LookBeforeFencing,
        Mistake::SkippedCopying,
        Mistake::ForgottenPromise,
        Mistake::AcknowledgeBeforeSync,
        Mistake::EmptyDiskUnderItsOldName,
        Mistake::OrFence,
        Mistake::ControlDrivenMembership,
        Mistake::UnboundMembershipChange,
        Mistake::LastStepTooEarly,
        Mistake::CompletenessKeptOverUndo,
        Mistake::NoLateFence,
        Mistake::DiscardTooEarly,
        Mistake::TwoCountersOfEpochs,
        Mistake::FloorAskedBeforeSharing,
        Mistake::OneReachFewer,
    ];

    /// As it is called on the command line: `NoCheckOfDescriptor` is `no-check-of-descriptor`.
    pub fn name(self) -> String {
        let mut name = String::new();
        for letter in format!("{self:?}").chars() {
            if letter.is_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.push(letter.to_ascii_lowercase());
        }
        name
    }

    /// The smallest configuration of the real quorum, or of a smaller one, in which the mistake shows.
    pub fn shows_in(self) -> Configuration {
        let six = Configuration {
            copies: 6,
            write: 4,
            fence: 3,
            ..PLAIN
        };
        match self {
            Mistake::NoCheckOfDescriptor => Configuration {
                epochs: 3,
                flushes: [0, 1, 0, 0],
                ..PLAIN
            },
            Mistake::LinksByLsnAlone => Configuration {
                flushes: [1, 2, 0, 0],
                epochs: 3,
                ..PLAIN
            },
            Mistake::CandidateOfAnyEpoch => Configuration {
                epochs: 3,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            Mistake::DurableLsnOfAnyEpoch => Configuration {
                epochs: 3,
                flushes: [2, 0, 0, 0],
                announcements: true,
                backtrack: true,
                ..PLAIN
            },
            Mistake::NoListOfParts => Configuration {
                groups: 2,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            Mistake::NoLateFence => Configuration {
                copies: 3,
                write: 2,
                groups: 2,
                announcements: true,
                flushes: [2, 1, 0, 0],
                ..PLAIN
            },
            Mistake::DiscardTooEarly => Configuration {
                tails: 2,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            Mistake::ForgottenPromise | Mistake::AcknowledgeBeforeSync => Configuration {
                restarts: true,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            Mistake::TwoCountersOfEpochs => Configuration { fork: true, ..PLAIN },
            Mistake::FloorAskedBeforeSharing | Mistake::OneReachFewer => Configuration {
                fork: true,
                flushes: [2, 0, 0, 0],
                ..PLAIN
            },
            Mistake::OnePromiseFewer => six,
            Mistake::LookBeforeFencing | Mistake::SkippedCopying | Mistake::EmptyDiskUnderItsOldName => Configuration {
                flushes: [1, 0, 0, 0],
                ..six
            },
            Mistake::OrFence
            | Mistake::ControlDrivenMembership
            | Mistake::UnboundMembershipChange
            | Mistake::LastStepTooEarly
            | Mistake::CompletenessKeptOverUndo => Configuration {
                joint: true,
                flushes: [1, 0, 0, 0],
                ..six
            },
        }
    }

    /// The worst that it does. A forgotten promise goes back, too, but what matters is what is lost by it.
    pub fn violates(self) -> Property {
        match self {
            Mistake::CandidateOfAnyEpoch
            | Mistake::DurableLsnOfAnyEpoch
            | Mistake::NoListOfParts
            | Mistake::SkippedCopying => HISTORY_IS_WHOLE,
            Mistake::NoLateFence => LATE_FENCE_SEES_THE_LAST_BATCH,
            Mistake::DiscardTooEarly => EVERY_FENCE_CAN_GIVE,
            Mistake::TwoCountersOfEpochs | Mistake::FloorAskedBeforeSharing | Mistake::OneReachFewer => {
                FORK_IS_AS_OF_ITS_CUT
            }
            _ => ACKNOWLEDGED_STAYS,
        }
    }
}
