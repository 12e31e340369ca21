//! The settings of logical replication, and those of PostgreSQL that follow from them.

use std::ffi::{CStr, CString, c_int};
use std::ptr;

use pg_settings::logical_replication::{RETENTION, RETENTION_DESCRIPTION, RETENTION_MIB, SWITCH, SWITCH_DESCRIPTION};
use pg_slots::config::SENDERS_MAX;

use crate::binding::pg_sys::{self, GucContext, GucSource};
use crate::server::c_string::text;
use crate::server::errors;

/// Only recent minor releases have this setting.
const PLUGINS_SETTING: &CStr = c"output_plugin_libraries";
const PLUGINS: &CStr = c"pgoutput, test_decoding, wal2json";
/// With fewer, PostgreSQL and the library's other workers may leave no room for the one that limits the slots.
const WORKERS_MIN: c_int = 5;

static mut IS_ENABLED: bool = false;
static mut RETAINED_MIB_MAX: c_int = 0;

/// Runs in the postmaster, also in that of a trial start, before shared memory is sized.
pub fn define() {
    // SAFETY: called while libraries are preloaded; the texts and the variables are static.
    unsafe {
        pg_sys::DefineCustomBoolVariable(
            SWITCH.as_ptr(),
            SWITCH_DESCRIPTION.as_ptr(),
            ptr::null(),
            &raw mut IS_ENABLED,
            false,
            GucContext::PGC_POSTMASTER,
            0,
            None,
            None,
            None,
        );
        pg_sys::DefineCustomIntVariable(
            RETENTION.as_ptr(),
            RETENTION_DESCRIPTION.as_ptr(),
            ptr::null(),
            &raw mut RETAINED_MIB_MAX,
            RETENTION_MIB.default,
            RETENTION_MIB.min,
            RETENTION_MIB.max,
            GucContext::PGC_SIGHUP,
            pg_sys::GUC_UNIT_MB as c_int,
            None,
            None,
            None,
        );
    }
    if !is_enabled() {
        return;
    }
    // SAFETY: plain settings, on the only thread.
    let (workers_max, senders_max) = unsafe { (pg_sys::max_worker_processes, pg_sys::max_wal_senders) };
    if workers_max < WORKERS_MIN {
        errors::die(
            format!("rds.logical_replication needs max_worker_processes of at least {WORKERS_MIN}"),
            "",
        );
    }
    let senders_max = CString::new(SENDERS_MAX.max(senders_max as usize).to_string()).expect("it has only digits");
    set(c"wal_level", c"logical", GucSource::PGC_S_OVERRIDE);
    set(c"max_wal_senders", &senders_max, GucSource::PGC_S_OVERRIDE);
    if has_plugins_setting() {
        set(PLUGINS_SETTING, PLUGINS, GucSource::PGC_S_DYNAMIC_DEFAULT);
    }
}

/// The value of `rds.logical_replication`.
pub fn is_enabled() -> bool {
    // SAFETY: it is fixed before the first fork.
    unsafe { IS_ENABLED }
}

/// The value of `borealis.max_slot_wal_keep_size`.
pub(super) fn retained_bytes_max() -> u64 {
    // SAFETY: a plain variable of this process.
    u64::from(unsafe { RETAINED_MIB_MAX }.cast_unsigned()) << 20
}

/// Whether a member of `rds_replication` may ask for this library. If PostgreSQL has its own list, it checks that next.
pub(super) fn permits_plugin(name: &str) -> bool {
    has_plugins_setting() || text(PLUGINS.as_ptr()).split(", ").any(|plugin| plugin == name)
}

/// The server has no timeout, for the log shipper's sake. A consumer gets PostgreSQL's default, or what its connection asks for.
pub(super) fn enable_sender_timeout() {
    set(c"wal_sender_timeout", c"60s", GucSource::PGC_S_GLOBAL);
}

fn has_plugins_setting() -> bool {
    // SAFETY: the name is a string, and may be unknown.
    !unsafe { pg_sys::GetConfigOption(PLUGINS_SETTING.as_ptr(), true, false) }.is_null()
}

fn set(name: &CStr, value: &CStr, source: GucSource::Type) {
    // SAFETY: PostgreSQL copies the value.
    unsafe { pg_sys::SetConfigOption(name.as_ptr(), value.as_ptr(), GucContext::PGC_POSTMASTER, source) };
}
