//! The limits that follow the network's round-trip time. Storage nodes on the instance's own host do not affect them.

use std::time::Duration;

use quorum::WRITE_QUORUM;

/// Small flushes follow each other at intervals of at least this,
const FLUSH_INTERVAL_MIN: Duration = Duration::from_micros(500);
/// and at most so many are in flight. A commit then waits for at most an eighth of a round trip before it is sent.
const SMALL_FLUSHES_MAX: usize = 8;
/// The time that a node gets for a page. It exceeds the 40 ms after which a node reports that it is waiting for a backup.
const PAGE_SERVICE_TIME: Duration = Duration::from_millis(50);
/// The round trips that a reply gets, because a long one has to open the congestion window first.
const REPLY_ROUND_TRIPS: u32 = 4;

/// How long a segment may take before another one is asked as well.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hedge {
    /// The configured delay.
    pub(crate) delay: Duration,
    /// The delay for a segment on another host is computed instead.
    pub(crate) follows_round_trip: bool,
}

impl Hedge {
    /// The delay for a segment with this round trip, which is `None` on the instance's own host.
    pub(crate) fn delay_for(self, round_trip: Option<Duration>) -> Duration {
        let measured = round_trip.filter(|_| self.follows_round_trip);
        measured.map_or(self.delay, |round_trip| reply_time(PAGE_SERVICE_TIME, round_trip))
    }
}

/// The time after which a reply from another host is late.
pub(crate) fn reply_time(service_time: Duration, round_trip: Duration) -> Duration {
    service_time + REPLY_ROUND_TRIPS * round_trip
}

/// How many small flushes may be in flight, given the round trips to the connected segments of group 0 and the time that flushes take.
///
/// A node syncs one group commit at a time, so further flushes only have to cover the time on the network. When the nodes' disks or CPUs
/// are saturated, there are fewer flushes with more commits each, which costs the nodes less.
pub(crate) fn small_flushes(mut round_trips: Vec<Duration>, flush_time: Duration) -> usize {
    round_trips.sort_unstable();
    let of_quorum = round_trips.into_iter().take(WRITE_QUORUM).max().unwrap_or_default();
    let interval = flush_time.saturating_sub(of_quorum).max(FLUSH_INTERVAL_MIN);
    SMALL_FLUSHES_MAX.min(1 + of_quorum.div_duration_f64(interval).round() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_in_flight_follow_the_nearest_write_quorum() {
        let flushes = |micros: &[u64]| {
            let round_trips = micros.iter().copied().map(Duration::from_micros);
            small_flushes(round_trips.collect(), Duration::ZERO)
        };
        assert_eq!(flushes(&[]), 1);
        assert_eq!(flushes(&[0, 0, 0, 0, 9000, 9000]), 1);
        assert_eq!(flushes(&[9000, 9000, 0, 0, 1000, 1100]), 3);
        assert_eq!(flushes(&[0, 0, 20_000, 20_000]), SMALL_FLUSHES_MAX);
    }

    #[test]
    fn slower_storage_nodes_get_fewer_flushes() {
        let flushes = |round_trip_us, flush_us| {
            let [round_trip, flush_time] = [round_trip_us, flush_us].map(Duration::from_micros);
            small_flushes(vec![round_trip; 6], flush_time)
        };
        assert_eq!([1200, 2200, 6000].map(|flush_us| flushes(1000, flush_us)), [3, 2, 1]);
        assert_eq!([21_200, 30_000].map(|flush_us| flushes(20_000, flush_us)), [8, 3]);
    }

    #[test]
    fn the_configured_delay_applies_to_the_own_host_and_when_it_is_fixed() {
        let delay_ms = |follows_round_trip, round_trip_ms: Option<u64>| {
            let hedge = Hedge {
                delay: Duration::from_millis(100),
                follows_round_trip,
            };
            hedge.delay_for(round_trip_ms.map(Duration::from_millis)).as_millis()
        };
        assert_eq!([delay_ms(true, None), delay_ms(false, Some(40))], [100, 100]);
        assert_eq!([delay_ms(true, Some(1)), delay_ms(true, Some(40))], [54, 210]);
    }
}
