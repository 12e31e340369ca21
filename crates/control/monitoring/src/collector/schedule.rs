//! Decides in which seconds an instance is sampled.

/// The interval for a paused instance. It equals the shortest period of a default alarm.
const PAUSED_INTERVAL_SECONDS: u8 = 10;

/// The schedule of one instance.
#[derive(Default)]
pub(super) struct Schedule {
    was_paused: bool,
    skipped_seconds: u8,
}

impl Schedule {
    /// Takes the next second. If a sample is due, it returns the number of skipped seconds that the sample also stands for.
    pub(super) fn step(&mut self, time: i64, is_paused: bool) -> Option<u8> {
        let stays_paused = std::mem::replace(&mut self.was_paused, is_paused) && is_paused;
        let skipped = std::mem::take(&mut self.skipped_seconds);
        let ends_interval = (time + 1) % i64::from(PAUSED_INTERVAL_SECONDS) == 0;
        if stays_paused && !ends_interval && skipped + 1 < PAUSED_INTERVAL_SECONDS {
            self.skipped_seconds = skipped + 1;
            return None;
        }
        Some(if stays_paused { skipped } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_sampled_at_its_start_and_at_the_end_of_each_interval() {
        let mut schedule = Schedule::default();
        let samples = (3..25).filter_map(|time| Some((time, schedule.step(time, (4..23).contains(&time))?)));
        assert_eq!(
            Vec::from_iter(samples),
            [(3, 0), (4, 0), (9, 4), (19, 9), (23, 0), (24, 0)]
        );
    }
}
