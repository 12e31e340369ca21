//! PostgreSQL's time zones as lists of their changes, so that a storage node needs no zone database.

use std::cell::RefCell;
use std::ffi::CString;

use pg_scan::config::ZONE_CHANGES_MAX;
use pg_scan::time::{DAY, ORDINARY, SECOND, UNIX_EPOCH, Zone};

use crate::binding::pg_sys::{self, Datum, Oid, pg_tz};

/// A zone whose rules repeat forever is listed from 1900 to 2100.
const LISTED: std::ops::Range<i64> = -36_524 * DAY..36_890 * DAY;

thread_local! {
    /// The latest list. PostgreSQL never frees or changes a zone.
    static LATEST: RefCell<Option<(*mut pg_tz, Option<Zone>)>> = const { RefCell::new(None) };
}

/// The zone of the setting `TimeZone`.
pub fn of_session() -> Option<Zone> {
    // SAFETY: a session always has a time zone.
    unsafe { listed(pg_sys::session_timezone) }
}

/// The zone that `AT TIME ZONE` uses for a text such as `UTC` or `Europe/Paris`. Abbreviations have rules of their own.
///
/// # Safety
/// The datum must be a text with these bytes.
pub unsafe fn named(name: &[u8], datum: Datum) -> Option<Zone> {
    let name = CString::new(name)
        .ok()
        .filter(|_| name.contains(&b'/') || name.eq_ignore_ascii_case(b"UTC"))?;
    // SAFETY: the function returns null for an unknown name. `timezone` accepts every known one, and these times.
    unsafe {
        let zone = Some(pg_sys::pg_tzset(name.as_ptr())).filter(|zone| !zone.is_null())?;
        // An abbreviation takes precedence, and a file of abbreviations can define any name.
        let function = pg_sys::F_TIMEZONE_TEXT_TIMESTAMPTZ.into();
        let local = |time: i64| pg_sys::OidFunctionCall2Coll(function, Oid::INVALID, datum, time.into()).value() as i64;
        let is_meant = [0, 182 * DAY].map(|time| offset_at(zone, time) == Some(local(time) - time));
        listed(zone).filter(|_| is_meant == [true; 2])
    }
}

unsafe fn listed(zone: *mut pg_tz) -> Option<Zone> {
    if let Some((_, list)) = LATEST.with_borrow(|latest| latest.clone().filter(|(known, _)| *known == zone)) {
        return list;
    }
    // SAFETY: the callers vouch for the zone.
    let list = unsafe { list_from(zone, ORDINARY.start).or_else(|| list_from(zone, LISTED.start)) };
    LATEST.set(Some((zone, list.clone())));
    list
}

/// Local times are converted by `pg_next_dst_boundary`, and times in UTC by `pg_localtime`. One list serves for both if they agree.
unsafe fn list_from(zone: *mut pg_tz, mut start: i64) -> Option<Zone> {
    let mut changes = Vec::new();
    while changes.len() < ZONE_CHANGES_MAX {
        // SAFETY: the caller vouches for the zone.
        let (offset, next) = unsafe { next_change(zone, start)? };
        let end = next.unwrap_or(ORDINARY.end).min(ORDINARY.end);
        // SAFETY: the same.
        if end <= start || [start, end - SECOND].map(|time| unsafe { offset_at(zone, time) }) != [Some(offset); 2] {
            return None;
        }
        changes.push((start, offset));
        if LISTED.end <= end {
            return Some(Zone { changes, end });
        }
        start = end;
    }
    None
}

/// The session's offset from UTC, if it is the same for four days on either side of a timestamp.
///
/// A comparison of a local time with a `timestamptz` may then use this offset for all rows. It is exact for the nearby ones, and
/// the others are further away than any two offsets differ (PostgreSQL 15, `DetermineTimeZoneOffsetInternal`).
pub fn steady_utc_offset(timestamp: i64) -> Option<i64> {
    const MARGIN: i64 = 4 * DAY;
    // SAFETY: a session always has a time zone.
    let (offset, next) = unsafe { next_change(pg_sys::session_timezone, timestamp - MARGIN)? };
    next.is_none_or(|next| timestamp + MARGIN < next).then_some(offset)
}

/// A date or a timestamp as a timestamp, unless it is infinite or so far from today that a conversion could overflow.
pub fn ordinary_timestamp(value: i64, type_oid: Oid) -> Option<i64> {
    const DAYS_MAX: i64 = 2_000_000;
    let timestamp = if type_oid == pg_sys::DATEOID {
        value.checked_mul(DAY)?
    } else {
        value
    };
    ((timestamp / DAY).abs() < DAYS_MAX).then_some(timestamp)
}

/// The offset at a time, and when it changes next.
unsafe fn next_change(zone: *mut pg_tz, time: i64) -> Option<(i64, Option<i64>)> {
    let (mut offset, mut change) = (0, 0);
    // SAFETY: the caller vouches for the zone, and the other pointers are to local values.
    let found = unsafe {
        pg_sys::pg_next_dst_boundary(&unix_time(time), &mut offset, &mut 0, &mut change, &mut 0, &mut 0, zone)
    };
    let next = (found == 1).then(|| change.saturating_mul(SECOND).saturating_add(UNIX_EPOCH));
    (0 <= found && offset.abs() < DAY / SECOND).then(|| (offset * SECOND, next))
}

/// `None` for a zone that counts leap seconds.
unsafe fn offset_at(zone: *mut pg_tz, time: i64) -> Option<i64> {
    // SAFETY: the caller vouches for the zone. The result is null or static.
    let local = unsafe { pg_sys::pg_localtime(&unix_time(time), zone).as_ref()? };
    ((unix_time(time) + local.tm_gmtoff).rem_euclid(60) == i64::from(local.tm_sec)).then(|| local.tm_gmtoff * SECOND)
}

fn unix_time(timestamp: i64) -> i64 {
    (timestamp - UNIX_EPOCH).div_euclid(SECOND)
}
