//! Recovery targets as people write them.

mod clock;
mod zones;

use control_api::time::{RecoveryTarget, Time, shown};
use jiff::civil::{self, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp, ToSpan, ZonedDateTime};
use units::Lsn;

use super::values;
use clock::Reading;

const FORMS: &str =
    "a time such as 14:03:07, '2026-12-16 09:00' or 2026-12-16T08:00Z, an age such as 90s, 10m, 2h or 1d, or an LSN";
/// A time of day that is further ahead than this is yesterday's. A nearer one is more likely a mistake, and is refused.
const AHEAD_MAX: SignedDuration = SignedDuration::from_hours(3);

/// What `--to` and `--at` take. A time without an offset or a zone is local.
pub fn parse(text: &str) -> Result<RecoveryTarget, String> {
    parse_at(text, &ZonedDateTime::now())
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<RecoveryTarget, String> {
    let text = text.trim();
    let exact = |at| RecoveryTarget::Time(Time(at));
    let target = if let Ok(lsn) = text.parse::<Lsn>() {
        RecoveryTarget::Lsn(lsn.raw())
    } else if let Some(seconds) = text.strip_prefix('@') {
        exact(Timestamp::from_second(seconds.parse().map_err(|_| FORMS)?).map_err(|_| FORMS)?)
    } else if let Some(age) = values::span(text).filter(|_| text.starts_with('-') || text.contains(char::is_alphabetic))
    {
        // Without a sign or a word, `14:03:07` is a time of day, and `41:03:07` is a typing error.
        exact(now.checked_sub(age.abs()).map_err(|_| FORMS)?.timestamp())
    } else {
        exact(of_reading(&Reading::parse(text).ok_or(FORMS)?, now)?)
    };
    match target {
        RecoveryTarget::Time(Time(at)) if now.timestamp() < at => Err(format!("{} is in the future", shown(at))),
        RecoveryTarget::Time(Time(at)) if at < Timestamp::UNIX_EPOCH => Err(FORMS.to_owned()),
        target => Ok(target),
    }
}

fn of_reading(reading: &Reading<'_>, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let time = reading.time.unwrap_or(civil::Time::midnight());
    let written = reading.date.map(|date| date.to_datetime(time));
    let near = written.map_or(Ok(now.timestamp()), |written| now.time_zone().to_timestamp(written));
    let near = near.map_err(|_| FORMS)?;
    let named = reading.zone.map(|name| {
        let zone = zones::named(name, now.time_zone(), near);
        zone.ok_or_else(|| format!("{name:?} is not a known, unambiguous time zone: use an offset such as +02, or a name such as Europe/Berlin"))
    });
    let named = named.transpose()?;
    let fixed = reading.offset.map(TimeZone::fixed);
    let zone = fixed.as_ref().or(named.as_ref()).unwrap_or(now.time_zone());
    let local = written.unwrap_or_else(|| {
        let now = zone.to_datetime(now.timestamp());
        let today = now.date().to_datetime(time);
        if AHEAD_MAX < today.duration_since(now) {
            today - 1.day()
        } else {
            today
        }
    });
    match (on_the_clock(local, zone)?, reading.offset, &named) {
        (at, Some(offset), Some(named)) if named.to_offset(at) != offset => Err(format!(
            "the offset {offset} contradicts the time zone: give only one of them"
        )),
        (at, ..) => Ok(at),
    }
}

fn on_the_clock(local: DateTime, zone: &TimeZone) -> Result<Timestamp, String> {
    match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => Ok(offset.to_timestamp(local).map_err(|_| FORMS)?),
        AmbiguousOffset::Gap { .. } => Err(format!("the clocks skipped {local}")),
        AmbiguousOffset::Fold { before, after } => Err(format!(
            "the clocks showed that time twice: write {local}{before} for the earlier one, or {local}{after} for the later one"
        )),
    }
}

/// A time or an age, for an option that takes no LSN.
pub fn time(text: &str) -> Result<Time, String> {
    match parse(text)? {
        RecoveryTarget::Time(time) => Ok(time),
        RecoveryTarget::Lsn(_) => Err("a time or an age, not an LSN".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, now: &str) -> Result<String, String> {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let now = now.parse::<Timestamp>().expect("a time").to_zoned_datetime(berlin);
        parse_at(text, &now).map(|target| match target {
            RecoveryTarget::Time(Time(at)) => at.to_string(),
            RecoveryTarget::Lsn(lsn) => Lsn::from_raw(lsn).to_string(),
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
            ("14:08:20+02", "2026-12-18T12:08:20Z"),
            ("14:08:20.5 +5:30", "2026-12-18T08:38:20.5Z"),
            ("01:00+13", "2026-12-18T12:00:00Z"),
            ("23:00-08", "2026-12-18T07:00:00Z"),
            ("11:15 UTC", "2026-12-18T11:15:00Z"),
            ("11:15z", "2026-12-18T11:15:00Z"),
            ("18:00", "2026-12-17T17:00:00Z"),
            ("12:05am", "2026-12-17T23:05:00Z"),
            ("2026-12-16  9:00:01", "2026-12-16T08:00:01Z"),
            ("2026/12/16 9:00", "2026-12-16T08:00:00Z"),
            ("20261216T090001Z", "2026-12-16T09:00:01Z"),
            ("20261216", "2026-12-15T23:00:00Z"),
            ("2026-12-16T09", "2026-12-16T08:00:00Z"),
            ("2026-12-16 UTC", "2026-12-16T00:00:00Z"),
            ("2026-12-16 09:00:01.123 CET", "2026-12-16T08:00:01.123Z"),
            ("2026-12-16 09:00:01.123 -03", "2026-12-16T12:00:01.123Z"),
            ("2026-07-16 09:00 CET", "2026-07-16T08:00:00Z"),
            ("2026-10-25 02:30 CEST", "2026-10-25T00:30:00Z"),
            ("2026-07-16 09:00 edt", "2026-07-16T13:00:00Z"),
            ("2026-07-16 09:00 Europe/London", "2026-07-16T08:00:00Z"),
            ("2026-12-16T09:00[UTC]", "2026-12-16T09:00:00Z"),
            ("2026-12-16 09:00:01 +0100 CET", "2026-12-16T08:00:01Z"),
            ("Thu Jan 16 09:00:01 UTC 2025", "2025-01-16T09:00:01Z"),
            ("Thu 16 Jan 2025 09:00:01 PM CET", "2025-01-16T20:00:01Z"),
            ("Thu, 16 Jan 2025 09:00:01 GMT", "2025-01-16T09:00:01Z"),
            ("@1737018001", "2025-01-16T09:00:01Z"),
            ("2 Hours ago", "2026-12-18T11:15:00Z"),
            ("-01:00:00", "2026-12-18T12:15:00Z"),
            ("PT30M", "2026-12-18T12:45:00Z"),
            ("30min", "2026-12-18T12:45:00Z"),
            ("10m", "2026-12-18T13:05:00Z"),
            ("-90s", "2026-12-18T13:13:30Z"),
            ("1h 30m", "2026-12-18T11:45:00Z"),
            ("10 minutes ago", "2026-12-18T13:05:00Z"),
            ("1d", "2026-12-17T13:15:00Z"),
            ("0/5a3c210", "0/5A3C210"),
            ("2026-10-25T02:30:00+01", "2026-10-25T01:30:00Z"),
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
        let both = "write 2026-10-25T02:30:00+02 for the earlier one, or 2026-10-25T02:30:00+01 for the later one";
        assert!(refusal("2026-10-25 02:30").ends_with(both));
        for text in [
            "09:00 IST",
            "09:00 UTC+2",
            "09:00 Europe/Nowhere",
            "09:00 UTC +2",
            "09:00+02 CET",
        ] {
            assert!(refusal(text).contains("time zone"), "{text}");
        }
        for text in [
            "41:03:07",
            "09:00+02 +03",
            "09:00 10:00",
            "13:00 am",
            "2026-12-16-09:00",
            "2026-12-16+02",
            "Fri Jan 16 09:00:01 UTC 2025",
            "Mon 09:00",
            "1M",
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
