//! Time zones and the calendar (PostgreSQL 15, `timestamp.c` and `datetime.c`).
//!
//! A timestamp counts microseconds from 2000-01-01. Outside the years 1 to 9999, and outside a zone's range, there is no result.

use std::ops::Range;

use crate::config::ZONE_CHANGES_MAX;

/// The microseconds of a second.
pub const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
/// The microseconds of a day.
pub const DAY: i64 = 24 * HOUR;
/// 1970-01-01.
pub const UNIX_EPOCH: i64 = -10_957 * DAY;
/// The years 1 to 9999.
pub const ORDINARY: Range<i64> = -730_119 * DAY..2_921_940 * DAY;

/// The offsets of a time zone from UTC, in microseconds to the east.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Zone {
    /// When each offset begins, in ascending order. Earlier offsets are unknown.
    pub changes: Vec<(i64, i64)>,
    /// When the knowledge ends.
    pub end: i64,
}

/// A unit of `date_trunc`, or a field of `extract`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants have the names that they have in SQL")]
pub enum Unit {
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Dow,
    Isodow,
    Doy,
    Isoyear,
    Epoch,
}

/// A function of a timestamp in a zone. For a `timestamp without time zone`, that is UTC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeFunction {
    /// `date_trunc`.
    Truncate(Unit),
    /// `extract`, as a `bigint`. `second` and `epoch` are in microseconds.
    Extract(Unit),
    /// `date_bin`, which ignores the zone.
    Bin {
        /// The width of a bin.
        stride: i64,
        /// The beginning of one.
        origin: i64,
    },
    /// From UTC to the zone's time.
    ToLocal,
    /// From the zone's time to UTC.
    ToUtc,
}

impl Zone {
    /// UTC.
    pub fn utc() -> Zone {
        Zone {
            changes: vec![(ORDINARY.start, 0)],
            end: ORDINARY.end,
        }
    }

    pub(crate) fn is_valid(&self) -> bool {
        let is_ordinary = |(start, offset): &(i64, i64)| ORDINARY.contains(start) && (1 - DAY..DAY).contains(offset);
        self.changes.len() <= ZONE_CHANGES_MAX
            && self.changes.iter().all(is_ordinary)
            && self.changes.is_sorted()
            && self.end <= ORDINARY.end
    }
}

/// Applies a function to one timestamp after another. Those of a page are often close together, so it remembers its last steps.
pub(crate) struct Calendar<'a> {
    function: TimeFunction,
    zone: &'a Zone,
    /// A period without a change, and the position of its offset.
    period: (Range<i64>, usize),
    /// A local day, and the result for all of it.
    day: Option<(i64, i64)>,
}

impl<'a> Calendar<'a> {
    /// The zone must be valid.
    pub fn new(function: TimeFunction, zone: &'a Zone) -> Calendar<'a> {
        Calendar {
            function,
            zone,
            period: (0..0, 0),
            day: None,
        }
    }

    #[inline]
    pub fn apply(&mut self, time: i64) -> Option<i64> {
        let unit = match self.function {
            TimeFunction::Extract(_) if matches!(time, i64::MIN | i64::MAX) => return None,
            _ if matches!(time, i64::MIN | i64::MAX) => return Some(time),
            _ if !ORDINARY.contains(&time) => return None,
            TimeFunction::Bin { stride, origin } => {
                let excess = time.checked_sub(origin)?.checked_rem_euclid(stride)?;
                return time.checked_sub(excess).filter(|start| ORDINARY.contains(start));
            }
            TimeFunction::Extract(Unit::Epoch) => return Some(time - UNIX_EPOCH),
            TimeFunction::ToLocal => return self.local(time),
            TimeFunction::ToUtc => return self.utc(time),
            TimeFunction::Truncate(unit) | TimeFunction::Extract(unit) => unit,
        };
        let local = self.local(time)?;
        let (day, of_day) = (local.div_euclid(DAY), local.rem_euclid(DAY));
        Some(match (self.function, unit, self.day) {
            // Within a day, the offset of the original time applies.
            (TimeFunction::Truncate(_), Unit::Second, _) => time - of_day % SECOND,
            (TimeFunction::Truncate(_), Unit::Minute, _) => time - of_day % MINUTE,
            (TimeFunction::Truncate(_), Unit::Hour, _) => time - of_day % HOUR,
            (_, Unit::Second, _) => of_day % MINUTE,
            (_, Unit::Minute, _) => of_day / MINUTE % 60,
            (_, Unit::Hour, _) => of_day / HOUR,
            (_, _, Some((known, result))) if known == day => result,
            _ => self.of_day(day, unit)?,
        })
    }

    fn of_day(&mut self, day: i64, unit: Unit) -> Option<i64> {
        let (year, month, of_month) = date_of(day);
        // 2000-01-01 was a Saturday. A week belongs to the year of its Thursday.
        let since_monday = (day + 5).rem_euclid(7);
        let thursday = day - since_monday + 3;
        let result = match (self.function, unit) {
            (TimeFunction::Truncate(_), _) => {
                let first_day = match unit {
                    Unit::Day => day,
                    Unit::Week => day - since_monday,
                    Unit::Month => day - of_month + 1,
                    Unit::Quarter => first_of(year, (month - 1) / 3 * 3 + 1),
                    Unit::Year => first_of(year, 1),
                    _ => return None,
                };
                self.utc(first_day * DAY)?
            }
            (_, Unit::Day) => of_month,
            (_, Unit::Week) => (thursday - first_of(date_of(thursday).0, 1)) / 7 + 1,
            (_, Unit::Month) => month,
            (_, Unit::Quarter) => (month - 1) / 3 + 1,
            (_, Unit::Year) => year,
            (_, Unit::Dow) => (since_monday + 1) % 7,
            (_, Unit::Isodow) => since_monday + 1,
            (_, Unit::Doy) => day - first_of(year, 1) + 1,
            (_, Unit::Isoyear) => date_of(thursday).0,
            _ => return None,
        };
        self.day = Some((day, result));
        Some(result)
    }

    #[inline]
    fn local(&mut self, time: i64) -> Option<i64> {
        let index = self.change_before(time)?;
        Some(time + self.zone.changes[index].1).filter(|local| ORDINARY.contains(local))
    }

    /// Follows `DetermineTimeZoneOffsetInternal`. A time that is skipped gets the earlier offset, and one that repeats the later.
    fn utc(&mut self, local: i64) -> Option<i64> {
        let index = self
            .change_before(local - DAY)
            .filter(|_| local + DAY < self.zone.end)?;
        let before = local - self.zone.changes[index].1;
        let Some(&(boundary, offset)) = self.zone.changes.get(index + 1) else {
            return Some(before);
        };
        let after = local - offset;
        Some(match (before < boundary, after < boundary) {
            (true, true) => before,
            (false, false) => after,
            _ => before.max(after),
        })
    }

    #[inline]
    fn change_before(&mut self, time: i64) -> Option<usize> {
        if !self.period.0.contains(&time) {
            let Zone { changes, end } = self.zone;
            let next = changes.partition_point(|(start, _)| *start <= time);
            let index = next.checked_sub(1).filter(|_| time < *end)?;
            self.period = (changes[index].0..changes.get(next).map_or(*end, |next| next.0), index);
        }
        Some(self.period.1)
    }
}

/// The year, month and day. The calculation counts from March, so that a leap day ends its year, in cycles of 400 years.
fn date_of(day: i64) -> (i64, i64, i64) {
    let (cycle, of_cycle) = ((day - 60).div_euclid(146_097), (day - 60).rem_euclid(146_097));
    let year = (of_cycle - of_cycle / 1460 + of_cycle / 36_524 - of_cycle / 146_096) / 365;
    let of_year = of_cycle - (365 * year + year / 4 - year / 100);
    let month = (5 * of_year + 2) / 153;
    let of_month = of_year - (153 * month + 2) / 5 + 1;
    (2000 + 400 * cycle + year + month / 10, (month + 2) % 12 + 1, of_month)
}

/// The first day of a month.
fn first_of(year: i64, month: i64) -> i64 {
    let years = year - 2000 - i64::from(month < 3);
    let leap_days = years.div_euclid(4) - years.div_euclid(100) + years.div_euclid(400);
    60 + 365 * years + leap_days + (153 * ((month + 9) % 12) + 2) / 5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_calendar_counts_every_day_of_its_years() {
        let mut day = ORDINARY.start / DAY;
        for (year, month) in (1..=9999).flat_map(|year| (1..=12).map(move |month| (year, month))) {
            let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            let length = [31, 28 + i64::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month as usize - 1];
            assert_eq!((first_of(year, month), date_of(day)), (day, (year, month, 1)));
            day += length;
            assert_eq!(date_of(day - 1), (year, month, length));
        }
        assert_eq!(day * DAY, ORDINARY.end);
        assert_eq!(first_of(1970, 1) * DAY, UNIX_EPOCH);
    }

    #[test]
    fn a_skipped_time_gets_the_earlier_offset_and_a_repeated_one_the_later() {
        let zone = Zone {
            changes: vec![(0, HOUR), (10 * DAY, 2 * HOUR), (20 * DAY, HOUR)],
            end: 30 * DAY,
        };
        let utc = |local| Calendar::new(TimeFunction::ToUtc, &zone).apply(local);
        assert_eq!(utc(10 * DAY + 90 * MINUTE), Some(10 * DAY + 30 * MINUTE));
        assert_eq!(utc(20 * DAY + 90 * MINUTE), Some(20 * DAY + 30 * MINUTE));
        assert_eq!(utc(20 * DAY + 30 * MINUTE), Some(20 * DAY - 90 * MINUTE));
        assert_eq!([HOUR, 29 * DAY].map(utc), [None; 2]);
    }
}
