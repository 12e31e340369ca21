//! Places in time as people write them, and as they are told.

use jiff::civil::{DateTime, Time};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp, ToSpan, ZonedDateTime};
use timeline::Doubt;
use units::Lsn;

const FORMS: &str =
    "a time such as 14:03:07, '2026-12-16 09:00' or 2026-12-16T08:00Z, an age such as 90s, 10m, 2h or 1d, or an LSN";
/// A time of day that is further ahead than this is yesterday's.
const AHEAD_MAX: SignedDuration = SignedDuration::from_hours(12);

/// A place in a cluster's history.
#[derive(Clone, PartialEq, Debug)]
pub enum Moment {
    /// What users saw then.
    Time {
        /// When.
        at: Timestamp,
        /// The local clock showed that time twice; this is the later one.
        is_twice: bool,
    },
    /// The last flush up to here, of the present history.
    Lsn(Lsn),
}

/// What `--to` and `--at` take. A time without an offset is local.
pub fn parse(text: &str) -> Result<Moment, String> {
    parse_at(text, &ZonedDateTime::now())
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Moment, String> {
    let text = text.trim();
    let exact = |at| Moment::Time { at, is_twice: false };
    if text.contains('/') {
        return text.parse().map(Moment::Lsn).map_err(|_| FORMS.to_owned());
    }
    // PostgreSQL prints an offset right behind the time, `date` behind a blank.
    let joined = text.replace(" +", "+").replace(" -", "-").replace(" UTC", "Z");
    let moment = if let Ok(at) = joined.parse::<Timestamp>() {
        exact(at)
    } else if let Ok(local) = text.parse::<DateTime>() {
        on_the_clock(local, now.time_zone())?
    } else if let Some(time) = time_of_day(text) {
        let today = now.date().to_datetime(time);
        let is_yesterday = AHEAD_MAX < today.duration_since(now.datetime());
        on_the_clock(if is_yesterday { today - 1.day() } else { today }, now.time_zone())?
    } else {
        let age = text.trim_start_matches('-').parse::<jiff::Span>().map_err(|_| FORMS)?;
        exact(now.checked_sub(age.abs()).map_err(|_| FORMS)?.timestamp())
    };
    match moment {
        Moment::Time { at, .. } if now.timestamp() < at => Err(format!("{} is in the future", shown(at))),
        Moment::Time { at, .. } if at < Timestamp::UNIX_EPOCH => Err(FORMS.to_owned()),
        moment => Ok(moment),
    }
}

/// With a colon: a number alone is neither a time nor an age.
fn time_of_day(text: &str) -> Option<Time> {
    let padding = if text.find(':')? == 1 { "0" } else { "" };
    format!("{padding}{text}").parse().ok()
}

fn on_the_clock(local: DateTime, zone: &TimeZone) -> Result<Moment, String> {
    let candidates = zone.to_ambiguous_timestamp(local);
    let is_twice = match candidates.offset() {
        AmbiguousOffset::Gap { .. } => return Err(format!("the clocks here skipped {local}")),
        offset => matches!(offset, AmbiguousOffset::Fold { .. }),
    };
    let at = candidates.later().map_err(|_| FORMS)?;
    Ok(Moment::Time { at, is_twice })
}

/// A writer's wall clock.
pub fn of_micros(at_us: u64) -> Timestamp {
    crate::surface::backup::Time::of_micros(at_us).0
}

/// Says which one counts of a time that the local clock showed twice.
pub fn tell_if_twice(moment: &Moment) {
    if let Moment::Time { at, is_twice: true } = *moment {
        println!(
            "the clocks here showed that time twice: the later one counts, {}",
            shown(at)
        );
    }
}

/// Says which one counts of a time that the writer's clock may have shown twice.
pub fn tell_doubt(Doubt { is_jump, other }: Doubt) {
    let (counts, not) = if is_jump {
        ("first", "second")
    } else {
        ("second", "first")
    };
    eprintln!(
        "warning: the writer's clock was set back, and then jumped over that time or passed it again while nothing was written: \
         the {counts} passage counts\nhint:  for the {not} one, give {other} in the place of the time"
    );
}

/// In local time, to the second; `parse` takes it.
pub fn shown(at: Timestamp) -> String {
    at.to_zoned_datetime(TimeZone::system())
        .strftime("%F %T%:z")
        .to_string()
}

/// How long ago, roughly.
pub fn age(at: Timestamp) -> String {
    match Timestamp::now().duration_since(at).as_secs().max(0) {
        1 => "1 second".to_owned(),
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, now: &str) -> Result<String, String> {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let now = now.parse::<Timestamp>().expect("a time").to_zoned_datetime(berlin);
        parse_at(text, &now).map(|moment| match moment {
            Moment::Time { at, is_twice: false } => at.to_string(),
            Moment::Time { at, is_twice: true } => format!("{at}, the later"),
            Moment::Lsn(lsn) => lsn.to_string(),
        })
    }

    #[test]
    fn times_are_taken_as_people_and_programs_write_them() {
        for (text, meant) in [
            ("14:03:07", "2026-12-18T13:03:07Z"),
            (" 9:05 ", "2026-12-18T08:05:00Z"),
            ("2026-12-16 09:00", "2026-12-16T08:00:00Z"),
            ("2026-12-16", "2026-12-15T23:00:00Z"),
            ("2026-12-16T09:00Z", "2026-12-16T09:00:00Z"),
            ("2026-12-16 09:00:01.5+02", "2026-12-16T07:00:01.5Z"),
            ("2026-12-16 09:00:01 +0200", "2026-12-16T07:00:01Z"),
            ("2026-12-16 09:00:01 UTC", "2026-12-16T09:00:01Z"),
            ("10m", "2026-12-18T13:05:00Z"),
            ("-90s", "2026-12-18T13:13:30Z"),
            ("1h 30m", "2026-12-18T11:45:00Z"),
            ("10 minutes ago", "2026-12-18T13:05:00Z"),
            ("1d", "2026-12-17T13:15:00Z"),
            ("0/5a3c210", "0/5A3C210"),
            ("2026-10-25 02:30", "2026-10-25T01:30:00Z, the later"),
        ] {
            assert_eq!(check(text, "2026-12-18T13:15:00Z"), Ok(meant.to_owned()), "{text}");
        }
        let after_midnight = check("23:58", "2026-12-18T23:05:00Z");
        assert_eq!(after_midnight, Ok("2026-12-18T22:58:00Z".to_owned()));
    }

    #[test]
    fn what_is_no_moment_of_the_past_is_refused() {
        let refusal = |text| check(text, "2026-12-18T13:15:00Z").expect_err(text);
        assert!(refusal("14:16").contains("in the future"));
        assert!(refusal("2026-03-29 02:30").contains("skipped"));
        for text in [
            "",
            "10",
            "yesterday",
            "25:00",
            "2026-02-30",
            "0/",
            "12/16/2026",
            "99999999999h",
            "1960-01-01",
        ] {
            assert_eq!(refusal(text), FORMS, "{text}");
        }
    }
}
