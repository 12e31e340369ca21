//! Time zones as they follow a time: an offset, an abbreviation, or a name of the IANA database.

use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// Common abbreviations, by their hours east of UTC. `CST`, `CDT`, `AST` and `IST` are absent: each has several meanings.
const ABBREVIATIONS: [(i8, &[&str]); 15] = [
    (-8, &["PST"]),
    (-7, &["PDT", "MST"]),
    (-6, &["MDT"]),
    (-5, &["EST"]),
    (-4, &["EDT"]),
    (0, &["UT", "UTC", "GMT", "WET"]),
    (1, &["CET", "WEST", "BST"]),
    (2, &["CEST", "EET", "SAST"]),
    (3, &["EEST", "MSK"]),
    (8, &["HKT", "AWST"]),
    (9, &["JST", "KST"]),
    (10, &["AEST"]),
    (11, &["AEDT"]),
    (12, &["NZST"]),
    (13, &["NZDT"]),
];
const HALF_YEAR: SignedDuration = SignedDuration::from_hours(183 * 24);

/// An offset such as `+02`, `+2`, `-0330` or `+05:30`.
pub(super) fn offset(text: &str) -> Option<Offset> {
    let (sign, digits) = text.split_at_checked(1)?;
    let padding = if digits.split(':').next()?.len() == 1 { "0" } else { "" };
    let zone = DateTimeParser::new().parse_time_zone(format!("{sign}{padding}{digits}"));
    zone.ok()?.to_fixed_offset().ok()
}

/// The zone of this name. As in PostgreSQL, an abbreviation is a fixed offset: `CET` is `+01` in summer, too. One that the
/// local zone uses around the time `near` has its local meaning.
pub(super) fn named(name: &str, local: &TimeZone, near: Timestamp) -> Option<TimeZone> {
    if name.contains('/') {
        return TimeZone::get(name).ok();
    }
    let name = name.to_uppercase();
    let common = ABBREVIATIONS.iter().find(|(_, names)| names.contains(&name.as_str()));
    // `TZ=UTC+2` calls its zone UTC, which must not change what that word means.
    if let Some((0, _)) = common {
        return Some(TimeZone::UTC);
    }
    let seasons = [Ok(near), near.checked_sub(HALF_YEAR), near.checked_add(HALF_YEAR)];
    let own = seasons
        .into_iter()
        .flatten()
        .map(|at| local.to_offset_info(at))
        .find(|info| info.abbreviation() == name);
    let offset = own
        .map(|info| info.offset())
        .or(common.map(|(hours, _)| Offset::constant(*hours)));
    offset.map(TimeZone::fixed)
}
