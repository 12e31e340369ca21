//! The host's named time zones, in the form in which MariaDB converts times.

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// A `TIMESTAMP` lies between the Unix epoch and this time.
const LAST_SECOND: i64 = i32::MAX as i64;

/// The offsets of one zone within the range of `TIMESTAMP`. All times and offsets are in seconds.
pub struct Zone {
    /// The name as tzdata spells it.
    pub name: String,
    /// The Unix time at which each offset begins, and that offset. The first one begins at the epoch.
    pub periods: Vec<(i64, i64)>,
}

/// A range of local times, which ends where the next one starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalRange {
    /// Its first local time.
    pub start: i64,
    /// Its offset. A gap has the offset that precedes it.
    pub offset: i64,
    /// The clocks have skipped these times.
    pub is_gap: bool,
}

impl Zone {
    /// Looks a name up in tzdata, ignoring case. The zones that count leap seconds are left out.
    pub fn find(name: &str) -> Option<Zone> {
        let zone = TimeZone::get(name).ok()?;
        let name = zone.iana_name().filter(|name| !name.starts_with("right/"))?;
        let first = (Timestamp::UNIX_EPOCH, zone.to_offset(Timestamp::UNIX_EPOCH));
        let later = zone.following(first.0).map(|next| (next.timestamp(), next.offset()));
        let periods = std::iter::once(first)
            .chain(later)
            .map(|(start, offset)| (start.as_second(), offset.seconds().into()));
        Some(Zone {
            name: name.to_owned(),
            periods: periods.take_while(|(start, _)| *start <= LAST_SECOND).collect(),
        })
    }

    /// The ranges of local times, and the last local time. A time that occurs twice has its earlier meaning.
    pub fn local_ranges(&self) -> (Vec<LocalRange>, i64) {
        let ends = self.periods.iter().skip(1).map(|(start, _)| *start);
        let (mut ranges, mut covered) = (Vec::<LocalRange>::new(), i64::MIN);
        for (&(start, offset), end) in self.periods.iter().zip(ends.chain([LAST_SECOND + 1])) {
            if let Some(&before) = ranges.last().filter(|_| covered < start + offset) {
                ranges.push(LocalRange {
                    start: covered,
                    is_gap: true,
                    ..before
                });
            }
            if covered < end + offset {
                ranges.push(LocalRange {
                    start: covered.max(start + offset),
                    offset,
                    is_gap: false,
                });
                covered = end + offset;
            }
        }
        (ranges, covered.saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_times_are_a_gap_and_repeated_times_have_their_earlier_offset() {
        let zone = Zone {
            name: String::new(),
            periods: vec![(0, 10), (100, 20), (200, 10)],
        };
        let (ranges, last) = zone.local_ranges();
        let ranges = Vec::from_iter(ranges.iter().map(|range| (range.start, range.offset, range.is_gap)));
        assert_eq!(
            ranges,
            [(10, 10, false), (110, 10, true), (120, 20, false), (220, 10, false)]
        );
        assert_eq!(last, LAST_SECOND + 10);
    }

    #[test]
    fn a_name_is_no_path() {
        assert_eq!(Zone::find("europe/berlin").unwrap().name, "Europe/Berlin");
        for name in [
            "",
            "Europe",
            "../zoneinfo/UTC",
            "/usr/share/zoneinfo/UTC",
            "zone.tab",
            "right/UTC",
            "Etc/Unknown",
        ] {
            assert!(Zone::find(name).is_none(), "{name}");
        }
    }
}
