//! Takes a named time zone from the host's tzdata if the tables `mysql.time_zone*` lack it. MariaDB's own class converts the times.
//!
//! Source: tztime.cc (`my_tz_find`, `Time_zone_db`), sql_string.h of MariaDB 10.11.

use std::collections::BTreeMap;
use std::ffi::{CStr, c_uint, c_void};
use std::sync::{OnceLock, PoisonError, RwLock};

use mariadb_messages::time_zones::Zone;

use crate::patches::wrap_function;
use crate::symbols::{find, function, require};
use crate::{calls, plugins};

/// The length of `mysql.time_zone_name.Name`.
const NAME_BYTES_MAX: usize = 64;
const LATIN1: &CStr = c"my_charset_latin1";
const CONSTRUCTOR: &CStr = c"_ZN12Time_zone_dbC1EP17st_time_zone_infoPK6String";

/// The address of a `Time_zone`, or zero.
type ZoneObject = usize;
type Find = unsafe extern "C" fn(*mut c_void, *const ServerString) -> ZoneObject;

/// `String`.
#[repr(C)]
struct ServerString {
    character_set: *const c_void,
    start: *const u8,
    bytes: c_uint,
    capacity: c_uint,
    ownership: u64,
}

/// `TRAN_TYPE_INFO`, whose flag no conversion reads, and `REVT_INFO`, whose flag marks a gap.
#[repr(C)]
struct Offset(i64, c_uint);

/// `TIME_ZONE_INFO`.
#[repr(C)]
struct Rules {
    leap_seconds_count: c_uint,
    periods_count: c_uint,
    offsets_count: c_uint,
    abbreviations_bytes: c_uint,
    ranges_count: c_uint,
    period_starts: *const i64,
    period_offsets: *const u8,
    offsets: *const Offset,
    leap_seconds: usize,
    range_bounds: *const i64,
    range_offsets: *const Offset,
    first_offset: *const Offset,
}

static STOCK: OnceLock<Find> = OnceLock::new();
/// The zones in use, by their names in lower case. Like MariaDB's own, they last until the server exits.
static LOADED: RwLock<BTreeMap<Vec<u8>, ZoneObject>> = RwLock::new(BTreeMap::new());

/// Must run before MariaDB's `main`.
pub(crate) fn install() {
    // SAFETY: the process has one thread, and the symbol's name encodes the type `Find`.
    let wrap = |()| unsafe { wrap_function::<Find>(c"_Z10my_tz_findP3THDPK6String", find_zone) };
    match require(&[LATIN1, CONSTRUCTOR]).and_then(wrap) {
        Ok(stock) => _ = STOCK.get_or_init(|| stock),
        Err(error) => calls::complain(format_args!(
            "named time zones need the tables mysql.time_zone*: {error}"
        )),
    }
}

unsafe extern "C" fn find_zone(session: *mut c_void, name: *const ServerString) -> ZoneObject {
    // SAFETY: MariaDB passes null or a string.
    let text = unsafe { name.as_ref().map(|name| plugins::bytes(name.start, name.bytes)) };
    let text = text.filter(|text| text.len() <= NAME_BYTES_MAX).unwrap_or_default();
    let key = text.trim_ascii_end().to_ascii_lowercase();
    if let Some(loaded) = LOADED.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
        return *loaded;
    }
    // SAFETY: the arguments are MariaDB's.
    match unsafe { STOCK.wait()(session, name) } {
        0 => load(key).unwrap_or(0),
        found => found,
    }
}

fn load(key: Vec<u8>) -> Option<ZoneObject> {
    let zone = Zone::find(str::from_utf8(&key).ok()?)?;
    let mut loaded = LOADED.write().unwrap_or_else(PoisonError::into_inner);
    Some(*loaded.entry(key).or_insert_with(|| construct(&zone)))
}

fn construct(zone: &Zone) -> ZoneObject {
    let bytes = zone.name.len() as c_uint;
    let name = ServerString {
        character_set: find(LATIN1),
        start: leak(zone.name.bytes().chain([0])),
        bytes,
        capacity: bytes + 1,
        ownership: 0,
    };
    let object = leak([0_usize; 3]);
    // SAFETY: the symbol's name encodes this type. The object consists of its methods and these two pointers, which stay valid.
    unsafe {
        let constructor: unsafe extern "C" fn(*mut usize, *mut Rules, *const ServerString) = function(CONSTRUCTOR);
        constructor(object, leak([rules(zone)]), leak([name]));
    }
    object.expose_provenance()
}

fn rules(zone: &Zone) -> Rules {
    let (mut distinct, mut indexes) = (Vec::new(), Vec::new());
    for &(_, offset) in &zone.periods {
        let index = distinct.iter().position(|known| *known == offset).unwrap_or_else(|| {
            distinct.push(offset);
            distinct.len() - 1
        });
        // The files of tzdata number their offsets with one byte, too.
        indexes.push(index as u8);
    }
    let offsets = leak(distinct.iter().map(|offset| Offset(*offset, 0)));
    let (ranges, last) = zone.local_ranges();
    Rules {
        leap_seconds_count: 0,
        periods_count: zone.periods.len() as c_uint,
        offsets_count: distinct.len() as c_uint,
        abbreviations_bytes: 0,
        ranges_count: ranges.len() as c_uint,
        period_starts: leak(zone.periods.iter().map(|(start, _)| *start)),
        period_offsets: leak(indexes),
        offsets,
        leap_seconds: 0,
        range_bounds: leak(ranges.iter().map(|range| range.start).chain([last])),
        range_offsets: leak(ranges.iter().map(|range| Offset(range.offset, range.is_gap.into()))),
        first_offset: offsets,
    }
}

fn leak<T>(items: impl IntoIterator<Item = T>) -> *mut T {
    Vec::from_iter(items).leak().as_mut_ptr()
}
