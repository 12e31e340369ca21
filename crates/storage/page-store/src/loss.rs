//! What a segment has lost.

use std::collections::BTreeSet;

/// What of a segment is lost, as the manifest remembers it. Of two losses the later one in this order stands for both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum Loss {
    #[default]
    Nothing,
    /// Parts of layers: reading them again tells which.
    Blocks,
    /// Whole layers: what they held nobody here knows.
    Layers,
    /// Log: nobody here knows after a start what the segment acknowledged and promised.
    Log,
}

impl Loss {
    pub(crate) fn code(self) -> u8 {
        match self {
            Loss::Nothing => 0,
            Loss::Blocks => 1,
            Loss::Layers => 2,
            Loss::Log => 3,
        }
    }

    pub(crate) fn from_code(code: u8) -> Option<Loss> {
        [Loss::Nothing, Loss::Blocks, Loss::Layers, Loss::Log]
            .into_iter()
            .find(|loss| loss.code() == code)
    }
}

/// What of an open segment is lost.
#[derive(Clone, Default, Debug)]
pub(crate) struct Damage {
    /// [`Loss::Log`]: at the start something of the journal was lost, and no peer can say what.
    pub(crate) at_start: Loss,
    /// Something of its layers.
    pub(crate) in_layers: Loss,
    /// Files of the journal that were found corrupt since the start. What they said is still known here.
    pub(crate) journal_files: BTreeSet<u64>,
    /// Counts what was found.
    pub(crate) noted: u64,
}

impl Damage {
    /// What was found at the start.
    pub(crate) fn at_start(loss: Loss) -> Damage {
        let is_log = loss == Loss::Log;
        Damage {
            at_start: if is_log { Loss::Log } else { Loss::Nothing },
            in_layers: if is_log { Loss::Nothing } else { loss },
            ..Damage::default()
        }
    }

    /// What the manifest has to remember.
    pub(crate) fn loss(&self) -> Loss {
        let in_journal = if self.journal_files.is_empty() {
            Loss::Nothing
        } else {
            Loss::Log
        };
        self.at_start.max(self.in_layers).max(in_journal)
    }
}
