//! When a writer is idle, and may therefore tick less often.

use std::time::Duration;

/// The interval between the ticks of an idle writer. It delays no commit and no failover, which are driven by events.
pub(crate) const IDLE_TICK: Duration = Duration::from_millis(50);
/// How many regular ticks without work make a writer idle. They cover the announcements that follow a commit.
const QUIET_TICKS_COUNT: u32 = 100;

/// Counts the ticks since the writer last had work.
#[derive(Default)]
pub(crate) struct Idleness {
    quiet_ticks_count: u32,
}

impl Idleness {
    pub(crate) fn is_idle(&self) -> bool {
        self.quiet_ticks_count == QUIET_TICKS_COUNT
    }

    /// Records new work. `true` means that the writer was idle until now.
    pub(crate) fn note_work(&mut self) -> bool {
        std::mem::take(self).is_idle()
    }

    /// Records a tick, at which work was or was not under way.
    pub(crate) fn note_tick(&mut self, has_work: bool) {
        self.quiet_ticks_count = match has_work {
            true => 0,
            false => QUIET_TICKS_COUNT.min(self.quiet_ticks_count + 1),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_is_idle_only_after_enough_quiet_ticks_in_a_row() {
        let mut idleness = Idleness::default();
        for has_work in [true, false] {
            (1..QUIET_TICKS_COUNT).for_each(|_| idleness.note_tick(false));
            assert!(!idleness.is_idle());
            idleness.note_tick(has_work);
        }
        idleness.note_tick(false);
        assert!(idleness.is_idle());
        assert!(idleness.note_work() && !idleness.note_work());
    }
}
