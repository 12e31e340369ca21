//! Rules of `docs/internals/protocol.md` that a model breaks on purpose, to show that the properties notice.

use crate::configuration::{Configuration, PLAIN};
use crate::injected_bug::InjectedBug;
use crate::properties::{
    ACKNOWLEDGED_STAYS, EVERY_FENCE_CAN_GIVE, FORK_IS_AS_OF_ITS_CUT, HISTORY_IS_WHOLE, LATE_FENCE_SEES_THE_LAST_BATCH,
    Property,
};

impl InjectedBug {
    /// All of them.
    pub const ALL: [InjectedBug; 21] = [
        InjectedBug::NoCheckOfDescriptor,
        InjectedBug::OnePromiseFewer,
        InjectedBug::LinksByLsnAlone,
        InjectedBug::CandidateOfAnyEpoch,
        InjectedBug::DurableLsnOfAnyEpoch,
        InjectedBug::NoListOfParts,
        InjectedBug::LookBeforeFencing,
        InjectedBug::SkippedCopying,
        InjectedBug::ForgottenPromise,
        InjectedBug::AcknowledgeBeforeSync,
        InjectedBug::EmptyDiskUnderItsOldName,
        InjectedBug::OrFence,
        InjectedBug::ControlDrivenMembership,
        InjectedBug::UnboundMembershipChange,
        InjectedBug::LastStepTooEarly,
        InjectedBug::CompletenessKeptOverUndo,
        InjectedBug::NoLateFence,
        InjectedBug::DiscardTooEarly,
        InjectedBug::TwoCountersOfEpochs,
        InjectedBug::FloorAskedBeforeSharing,
        InjectedBug::OneReachFewer,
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

    /// The smallest configuration of the real quorum, or of a smaller one, in which the injected bug shows.
    pub fn shows_in(self) -> Configuration {
        let six = Configuration {
            copies: 6,
            write: 4,
            fence: 3,
            ..PLAIN
        };
        match self {
            InjectedBug::NoCheckOfDescriptor => Configuration {
                epochs: 3,
                flushes: [0, 1, 0, 0],
                ..PLAIN
            },
            InjectedBug::LinksByLsnAlone => Configuration {
                flushes: [1, 2, 0, 0],
                epochs: 3,
                ..PLAIN
            },
            InjectedBug::CandidateOfAnyEpoch => Configuration {
                epochs: 3,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            InjectedBug::DurableLsnOfAnyEpoch => Configuration {
                epochs: 3,
                flushes: [2, 0, 0, 0],
                announcements: true,
                backtrack: true,
                ..PLAIN
            },
            InjectedBug::NoListOfParts => Configuration {
                groups: 2,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            InjectedBug::NoLateFence => Configuration {
                copies: 3,
                write: 2,
                groups: 2,
                announcements: true,
                flushes: [2, 1, 0, 0],
                ..PLAIN
            },
            InjectedBug::DiscardTooEarly => Configuration {
                tails: 2,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            InjectedBug::ForgottenPromise | InjectedBug::AcknowledgeBeforeSync => Configuration {
                restarts: true,
                flushes: [1, 0, 0, 0],
                ..PLAIN
            },
            InjectedBug::TwoCountersOfEpochs => Configuration { fork: true, ..PLAIN },
            InjectedBug::FloorAskedBeforeSharing | InjectedBug::OneReachFewer => Configuration {
                fork: true,
                flushes: [2, 0, 0, 0],
                ..PLAIN
            },
            InjectedBug::OnePromiseFewer => six,
            InjectedBug::LookBeforeFencing | InjectedBug::SkippedCopying | InjectedBug::EmptyDiskUnderItsOldName => {
                Configuration {
                    flushes: [1, 0, 0, 0],
                    ..six
                }
            }
            InjectedBug::OrFence
            | InjectedBug::ControlDrivenMembership
            | InjectedBug::UnboundMembershipChange
            | InjectedBug::LastStepTooEarly
            | InjectedBug::CompletenessKeptOverUndo => Configuration {
                joint: true,
                flushes: [1, 0, 0, 0],
                ..six
            },
        }
    }

    /// The worst that it does. A forgotten promise goes back, too, but what matters is what is lost by it.
    pub fn violates(self) -> Property {
        match self {
            InjectedBug::CandidateOfAnyEpoch
            | InjectedBug::DurableLsnOfAnyEpoch
            | InjectedBug::NoListOfParts
            | InjectedBug::SkippedCopying => HISTORY_IS_WHOLE,
            InjectedBug::NoLateFence => LATE_FENCE_SEES_THE_LAST_BATCH,
            InjectedBug::DiscardTooEarly => EVERY_FENCE_CAN_GIVE,
            InjectedBug::TwoCountersOfEpochs | InjectedBug::FloorAskedBeforeSharing | InjectedBug::OneReachFewer => {
                FORK_IS_AS_OF_ITS_CUT
            }
            _ => ACKNOWLEDGED_STAYS,
        }
    }
}
