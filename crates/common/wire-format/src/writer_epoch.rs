//! What the instance process tells a writer's library of its reign, in a file of the data directory.

/// The file's name.
pub const WRITER_EPOCH_FILE: &str = "borealis_reign";
/// If this file exists, the library disables every subscription before any process completes its login.
pub const DISABLE_SUBSCRIPTIONS_FILE: &str = "borealis_disable_subscriptions";
/// The library's answer: one line with the LSN at which its changes end, then one with the name of each subscription.
pub const DISABLED_SUBSCRIPTIONS_FILE: &str = "borealis_disabled_subscriptions";

/// What a writer needs to tell whether a commit came through that the last one left unanswered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriterEpoch {
    /// Its own.
    pub epoch: u64,
    /// That of the log before it.
    pub previous_epoch: u64,
    /// The first transaction id that this log does not have. The reign gives it out anew, and all above it.
    pub first_transaction: u64,
}

impl WriterEpoch {
    /// The file's text: three numbers.
    pub fn to_text(self) -> String {
        format!("{} {} {}", self.epoch, self.previous_epoch, self.first_transaction)
    }

    /// `None` if this is no such text.
    pub fn parse(text: &str) -> Option<WriterEpoch> {
        let mut numbers = text.splitn(3, ' ').map(|number| number.parse().ok());
        Some(WriterEpoch {
            epoch: numbers.next()??,
            previous_epoch: numbers.next()??,
            first_transaction: numbers.next()??,
        })
    }
}
