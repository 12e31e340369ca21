//! Pauses between writer epochs that break young.
//!
//! Every volume recovery adds a timeline that the descriptor keeps permanently and every page read carries. A server that cannot
//! start, perhaps because its port is taken, would add one every two seconds. Such attempts therefore become rare, while a
//! writer that was killed, or whose segments were unavailable, starts again without delay.

use std::time::Duration;

/// The first pause; doubles up to the limits below.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause where writer epochs leave nothing behind, and for a server that is killed again and again.
const PAUSE_SHORT_MAX: Duration = Duration::from_secs(2);
/// The longest pause where the server does not work.
pub const PAUSE_LONG_MAX: Duration = Duration::from_secs(60);
/// A writer epoch that lasted so long was sound: the next begins at once.
const SOUND_AFTER: Duration = Duration::from_secs(5);
/// So many times in a row a server that had started may end young, as if an operator had killed it. Beyond it, it does not work.
const KILLED_MAX: u32 = 20;

/// How far a writer epoch came.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// The volume was not opened. No other limit but the copies' and the metadata store's patience.
    Recovering,
    /// The volume's descriptor has its timeline, but the server was never available.
    Recovered,
    /// The server was available.
    Available,
}

/// Decides how long to wait before the next writer epoch.
#[derive(Default, Debug)]
pub(crate) struct Pauses {
    pause: Duration,
    /// Writer epochs in a row that ended young after the server was available.
    killed: u32,
}

impl Pauses {
    /// The pause after a writer epoch that came so far and lasted so long.
    pub(crate) fn after(&mut self, stage: Stage, lasted: Duration) -> Duration {
        let is_young = lasted < SOUND_AFTER;
        let longest = match stage {
            Stage::Available if is_young => {
                self.killed += 1;
                if self.killed <= KILLED_MAX {
                    PAUSE_SHORT_MAX
                } else {
                    PAUSE_LONG_MAX
                }
            }
            Stage::Available => {
                self.killed = 0;
                Duration::ZERO
            }
            Stage::Recovered => PAUSE_LONG_MAX,
            Stage::Recovering if is_young => PAUSE_SHORT_MAX,
            // It waited for copies all the time.
            Stage::Recovering => Duration::ZERO,
        };
        self.pause = (2 * self.pause).max(PAUSE_MIN).min(longest);
        self.pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YOUNG: Duration = Duration::from_secs(1);

    fn after(stage: Stage, lasted: Duration, times: u32) -> (Pauses, Duration) {
        let mut pauses = Pauses::default();
        let mut pause = Duration::ZERO;
        for _ in 0..times {
            pause = pauses.after(stage, lasted);
        }
        (pauses, pause)
    }

    #[test]
    fn a_first_failure_and_a_crash_of_a_sound_reign_are_not_waited_for() {
        for stage in [Stage::Recovering, Stage::Recovered, Stage::Available] {
            assert_eq!(after(stage, YOUNG, 1).1, PAUSE_MIN, "{stage:?}");
        }
        let (mut pauses, pause) = after(Stage::Recovered, YOUNG, 30);
        assert_eq!(pause, PAUSE_LONG_MAX);
        assert_eq!(pauses.after(Stage::Available, SOUND_AFTER), Duration::ZERO);
        assert_eq!(pauses.after(Stage::Available, YOUNG), PAUSE_MIN, "and all is forgotten");
    }

    #[test]
    fn a_postgresql_that_cannot_start_leaves_a_timeline_a_minute() {
        assert_eq!(after(Stage::Recovered, YOUNG, 30).1, PAUSE_LONG_MAX);
        // Also one that takes long to find out.
        assert_eq!(after(Stage::Recovered, 2 * SOUND_AFTER, 30).1, PAUSE_LONG_MAX);
        let (mut pauses, pause) = after(Stage::Available, YOUNG, KILLED_MAX);
        assert_eq!(pause, PAUSE_SHORT_MAX);
        assert!((0..10).any(|_| pauses.after(Stage::Available, YOUNG) == PAUSE_LONG_MAX));
    }

    #[test]
    fn copies_that_are_away_are_not_waited_for_longer_than_they_are_away() {
        assert_eq!(after(Stage::Recovering, YOUNG, 30).1, PAUSE_SHORT_MAX);
        let (mut pauses, _) = after(Stage::Recovered, YOUNG, 30);
        assert_eq!(pauses.after(Stage::Recovering, YOUNG), PAUSE_SHORT_MAX);
        assert_eq!(pauses.after(Stage::Recovering, 2 * SOUND_AFTER), Duration::ZERO);
    }
}
