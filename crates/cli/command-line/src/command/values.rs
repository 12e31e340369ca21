//! Sizes, durations and other values of options. Every option uses these parsers, and `moment` for points in time.

use control_api::hosts::{PORTS_COUNT_MIN, PortRange, RETENTION_SECONDS_MAX};
use jiff::{Span, SpanRelativeTo};

const SIZE_FORMS: &str = "a size such as 512MB, 1.5GiB or 10G";

/// A number of bytes. As in PostgreSQL and MariaDB, all units are powers of 1024. A fraction is rounded down to whole bytes.
pub fn size(text: &str) -> Result<u64, String> {
    let text = text.trim().to_lowercase();
    let (number, unit) = text.split_at(
        text.find(|letter: char| !letter.is_ascii_digit() && letter != '.')
            .unwrap_or(text.len()),
    );
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let shift = match unit.trim() {
        "" | "b" | "bytes" if fraction.is_empty() => 0,
        "k" | "kb" | "ki" | "kib" => 10,
        "m" | "mb" | "mi" | "mib" => 20,
        "g" | "gb" | "gi" | "gib" => 30,
        "t" | "tb" | "ti" | "tib" => 40,
        _ => return Err(SIZE_FORMS.to_owned()),
    };
    let digits: u64 = format!("{whole}{fraction}").parse().map_err(|_| SIZE_FORMS)?;
    let bytes = fraction
        .bytes()
        .fold(u128::from(digits) << shift, |bytes, _| bytes / 10);
    bytes.try_into().map_err(|_| "too many bytes".to_owned())
}

/// A range of ports, such as 20000-20099.
pub fn ports(text: &str) -> Result<PortRange, String> {
    let range = text.split_once('-').and_then(|(first, last)| {
        let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        Some(PortRange { first, last }).filter(|range| range.is_usable())
    });
    range.ok_or_else(|| format!("first and last of at least {PORTS_COUNT_MIN} ports, such as 20000-20099"))
}

/// The two ends of a range such as `1-4`, `1–4` or `1..4`. A single value is both.
pub fn bounds(text: &str) -> (&str, &str) {
    let (min, max) = text
        .split_once("..")
        .or(text.split_once(['-', '–']))
        .unwrap_or((text, text));
    (min.trim(), max.trim())
}

/// A timeout that can be turned off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timeout {
    /// `None`: never.
    pub seconds: Option<u64>,
}

/// A positive duration, or `never`.
pub fn timeout(text: &str) -> Result<Timeout, String> {
    if text.trim().eq_ignore_ascii_case("never") {
        return Ok(Timeout { seconds: None });
    }
    match seconds(text) {
        Some(seconds) if 0 < seconds => Ok(Timeout { seconds: Some(seconds) }),
        _ => Err("a duration such as 90s, 30min, 1h30m or 1d, or never".to_owned()),
    }
}

/// The values of a list. The single value `none` is the empty list.
pub fn list(values: Vec<String>) -> Vec<String> {
    if values == ["none"] { Vec::new() } else { values }
}

/// `on` or `off`, or another of PostgreSQL's spellings of a boolean.
pub fn on_or_off(text: &str) -> Result<bool, String> {
    match text.trim().to_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err("on or off".to_owned()),
    }
}

/// A retention window, in seconds.
pub fn retention(text: &str) -> Result<u64, String> {
    let window = if text.trim() == "0" { Some(0) } else { seconds(text) };
    let fits = |seconds: &u64| *seconds <= RETENTION_SECONDS_MAX;
    window
        .filter(fits)
        .ok_or_else(|| "0, or a duration such as 90s, 30min, 1h30m or 1d, up to 72h".to_owned())
}

/// A duration from one second to `seconds_max`, which is a number of whole hours.
pub fn seconds_up_to(text: &str, seconds_max: u64) -> Result<u64, String> {
    let limit = match seconds_max.is_multiple_of(86_400) {
        true => format!("{}d", seconds_max / 86_400),
        false => format!("{}h", seconds_max / 3600),
    };
    let fitting = seconds(text).filter(|seconds| (1..=seconds_max).contains(seconds));
    fitting.ok_or_else(|| format!("a duration such as 90s or 30min, in whole seconds from 1s up to {limit}"))
}

/// A duration in whole seconds. A day has 24 hours; months and years have no fixed length, and are refused.
pub fn seconds(text: &str) -> Option<u64> {
    let duration = span(text)?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration
        .as_secs()
        .try_into()
        .ok()
        .filter(|_| duration.subsec_nanos() == 0)
}

/// The syntax of all durations and ages: `90s`, `1h30m`, `1.5 Hours`, `7 days`, `PT30M`.
pub(super) fn span(text: &str) -> Option<Span> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    // In systemd and Grafana, `1M` is a month. After hours, and in ISO 8601, the letter is unambiguous.
    let may_be_month = text
        .split(|letter: char| !letter.is_alphabetic())
        .any(|unit| unit == "M")
        && !text.contains(['P', 'p', 'H', 'h']);
    // jiff would read the thousands separator of `3,600s` as a decimal comma.
    let may_be_thousands = text
        .split(',')
        .skip(1)
        .any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3);
    text.to_lowercase()
        .parse()
        .ok()
        .filter(|_| !may_be_month && !may_be_thousands)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_ports_has_room_for_a_cluster() {
        let first_to_last = |text| ports(text).map(|ports| (ports.first, ports.last));
        assert_eq!(first_to_last("20000-20099"), Ok((20_000, 20_099)));
        assert_eq!(first_to_last("1-65535"), Ok((1, 65_535)));
        for text in ["", "20000", "20000-20030", "20099-20000", "0-100", "20000-70000", "a-b"] {
            assert!(ports(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_has_a_unit() {
        let seconds = |text: &str| timeout(text).map(|after| after.seconds);
        assert_eq!(seconds("90s"), Ok(Some(90)));
        assert_eq!(seconds("10m"), Ok(Some(600)));
        assert_eq!(seconds("never"), Ok(None));
        for wrong in [
            "10",
            "0s",
            "",
            "m",
            "-1s",
            "99999999999999999999h",
            "9999999999999999999h",
        ] {
            assert!(seconds(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_window_has_an_end() {
        assert_eq!(retention("0"), Ok(0));
        assert_eq!(retention("0s"), Ok(0));
        assert_eq!(retention("10m"), Ok(600));
        assert_eq!(retention("1d"), Ok(86_400));
        assert_eq!(retention("72h"), Ok(72 * 3600));
        for wrong in ["73h", "10", "", "never", "-1s", "4d"] {
            assert!(retention(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_are_read_as_people_type_them() {
        for text in [
            "5400s",
            "90m",
            "+90m",
            "90min",
            " 90\u{a0}Minutes ",
            "1h30m",
            "1H 30M",
            "1.5h",
            "01:30:00",
            "PT90M",
        ] {
            assert_eq!(seconds(text), Some(5400), "{text}");
        }
        for text in ["1w", "7d", "7days", "168H"] {
            assert_eq!(seconds_up_to(text, 7 * 86_400), Ok(7 * 86_400), "{text}");
        }
        for wrong in [
            "1M", "1 month", "1y", "1500ms", "1h ago", "1h30", "1:30", "3,600s", "1,000m",
        ] {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
        assert!(seconds_up_to("61min", 3600).unwrap_err().ends_with("up to 1h"));
    }

    #[test]
    fn sizes_are_powers_of_1024() {
        for text in [
            "10G",
            "10gb",
            "10GB",
            "10 GiB",
            "10Gi",
            "10240MB",
            "10485760kB",
            "10737418240",
            "10.0G",
        ] {
            assert_eq!(size(text), Ok(10 << 30), "{text}");
        }
        assert_eq!((size("1.5GB"), size("0.1k"), size("0")), (Ok(3 << 29), Ok(102), Ok(0)));
        for wrong in [
            "",
            "G",
            ".G",
            "-1G",
            "1.5",
            "1,5G",
            "1.2.3G",
            "1e3",
            "10Gbit",
            "16777216T",
        ] {
            assert!(size(wrong).is_err(), "{wrong}");
        }
    }
}
