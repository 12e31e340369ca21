//! An engine's replication slots: their status, and the log that they retain.
//!
//! Invariant: log is released only once the change of the slot that releases it is durable.

use serde::{Deserialize, Serialize};
use units::Lsn;

/// A slot, as the volume's catalog has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlotStatus {
    /// Its name.
    pub name: String,
    /// Its output plugin.
    pub plugin: String,
    /// A consumer is using it.
    pub is_active: bool,
    /// The LSN from which it retains the log, unless it is invalid.
    pub needed_from: Option<u64>,
    /// The LSN that its consumer has confirmed. It is zero while the slot is being created.
    pub confirmed: u64,
    /// It is invalidated if it retains more.
    pub retained_bytes_max: Option<u64>,
    /// Why it is invalid.
    pub invalid_because: Option<String>,
    /// It comes from another volume.
    pub is_inherited: bool,
}

impl SlotStatus {
    /// The log that it keeps in the volume.
    pub fn retained_bytes(&self, durable: Lsn) -> u64 {
        self.needed_from.map_or(0, |from| durable.raw().saturating_sub(from))
    }

    /// The log that its consumer has not confirmed, unless it is invalid.
    pub fn lag_bytes(&self, durable: Lsn) -> Option<u64> {
        Some(durable.raw().saturating_sub(self.needed_from?.max(self.confirmed)))
    }

    /// Describes its invalidation. The text stays the same as long as the slot exists.
    pub fn invalidation(&self) -> Option<String> {
        let (name, why, confirmed) = (
            &self.name,
            self.invalid_because.as_ref()?,
            Lsn::from_raw(self.confirmed),
        );
        Some(format!(
            "replication slot {name} is invalid, because {why}; its consumer had confirmed {confirmed}"
        ))
    }
}

/// Delays what the catalog says about the slots until that is durable, because the catalog follows the log as it is sent.
#[derive(Default)]
pub(crate) struct SlotHold {
    durable: Option<Lsn>,
    /// An end of the sent log, and what was needed as of there.
    pending: Option<(Lsn, Lsn)>,
}

impl SlotHold {
    /// From where on the next writer could need the log. `needed` is as of `sent`.
    pub(crate) fn advance(&mut self, needed: Option<Lsn>, sent: Lsn, durable: Lsn) -> Lsn {
        // A later slot begins at the end of the log, or as the copy of another.
        let needed = needed.unwrap_or(sent);
        if sent <= durable {
            self.pending = Some((sent, needed));
        }
        if let Some((_, needed)) = self.pending.take_if(|(end, _)| *end <= durable) {
            self.durable = Some(needed);
        }
        self.pending.get_or_insert((sent, needed));
        self.durable.unwrap_or(Lsn::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_releases_log_only_when_its_change_is_durable() {
        let mut hold = SlotHold::default();
        for (needed, sent, durable, held) in [
            (Some(10), 100, 90, 0),
            (Some(50), 200, 100, 10),
            (None, 300, 199, 10),
            (None, 300, 200, 50),
            (None, 400, 400, 400),
            (Some(450), 500, 420, 400),
        ] {
            let [sent, durable] = [sent, durable].map(Lsn::from_raw);
            assert_eq!(hold.advance(needed.map(Lsn::from_raw), sent, durable).raw(), held);
        }
    }
}
