//! The library's settings. The instance process gives them on PostgreSQL's command line, which wins over every file.
//!
//! All but `borealis.poolable_libraries` and `rds.force_ssl` are fixed when the server starts (`PGC_POSTMASTER`), so that reading one needs no lock.

use std::ffi::{CStr, c_char, c_int};
use std::ptr;

use page_cache::Layout;
use pg_settings::aurora;
use pg_settings::library::{self, Range};
use units::{Lsn, VolumeId};

use crate::binding::pg_sys;
use crate::version;

static mut BROKER_SOCKET: *mut c_char = ptr::null_mut();
static mut SPILL_FILE: *mut c_char = ptr::null_mut();
static mut VOLUME: *mut c_char = ptr::null_mut();
static mut START_LSN: *mut c_char = ptr::null_mut();
static mut SYNCHRONOUS_NAME: *mut c_char = ptr::null_mut();
static mut ENDPOINT_SOCKET: *mut c_char = ptr::null_mut();
static mut CACHE_MEMORY: *mut c_char = ptr::null_mut();
static mut POOLABLE_LIBRARIES: *mut c_char = ptr::null_mut();
static mut CACHE_KIB: c_int = 0;
static mut CACHE_DISK: *mut c_char = ptr::null_mut();
static mut CACHE_DISK_MIB: c_int = 0;
static mut OVERLAY_KIB: c_int = 0;
static mut SPILL_MIB_MAX: c_int = 0;
static mut RELATION_SIZES: c_int = 0;
static mut READAHEAD_BLOCKS: c_int = 0;
static mut INSTANCE_PID: c_int = 0;
static mut WARM_START: bool = true;
static mut INSIGHTS: bool = true;
static mut COMPARE: bool = false;
static mut FORCE_SSL: bool = false;
static mut EXTENSIONS: *mut c_char = ptr::null_mut();

/// Tells PostgreSQL about the settings, and takes over what the command line says.
pub fn define() {
    const KIB: c_int = pg_sys::GUC_UNIT_KB as c_int;
    const MIB: c_int = pg_sys::GUC_UNIT_MB as c_int;
    text(
        c"borealis.broker_socket",
        c"Unix socket of the instance process; empty: relations stay in files.",
        &raw mut BROKER_SOCKET,
    );
    text(
        c"borealis.spill_file",
        c"File for overlay pages that do not fit in memory. If it is empty, borealis.spill is used.",
        &raw mut SPILL_FILE,
    );
    text(
        c"borealis.volume",
        c"The volume that this server runs on: another one after each backtrack.",
        &raw mut VOLUME,
    );
    text(
        c"borealis.start_lsn",
        c"The end of the volume's WAL when this instance started.",
        &raw mut START_LSN,
    );
    text(
        c"borealis.synchronous_name",
        c"Application name that only the instance process may use.",
        &raw mut SYNCHRONOUS_NAME,
    );
    text(
        c"borealis.endpoint_socket",
        c"Unix socket on which the proxy hands client connections over. If it is empty, the proxy relays them.",
        &raw mut ENDPOINT_SOCKET,
    );
    text(
        c"borealis.cache_memory",
        c"File in memory that outlives this server and holds the page cache; empty: memory of its own.",
        &raw mut CACHE_MEMORY,
    );
    text(
        c"borealis.cache_disk",
        c"File for pages that the page cache has no memory for.",
        &raw mut CACHE_DISK,
    );
    text_in_context(
        c"borealis.poolable_libraries",
        c"Additional libraries that keep no session state, so that using them does not pin a pooled session.",
        &raw mut POOLABLE_LIBRARIES,
        pg_sys::GucContext::PGC_SIGHUP,
    );
    number(
        c"borealis.cache_disk_size",
        c"How much of a disk the page cache may take; 0: none.",
        &raw mut CACHE_DISK_MIB,
        library::CACHE_DISK_MIB,
        MIB,
    );
    number(
        c"borealis.cache_size",
        c"Memory for pages that were read or written, beside shared buffers.",
        &raw mut CACHE_KIB,
        library::CACHE_KIB,
        KIB,
    );
    number(
        c"borealis.overlay_size",
        c"Memory for pages that the volume does not have yet.",
        &raw mut OVERLAY_KIB,
        library::OVERLAY_KIB,
        KIB,
    );
    number(
        c"borealis.spill_size_max",
        c"The maximum size of the spill file.",
        &raw mut SPILL_MIB_MAX,
        library::SPILL_MIB,
        MIB,
    );
    number(
        c"borealis.relation_sizes",
        c"How many forks of relations the size table holds.",
        &raw mut RELATION_SIZES,
        library::RELATION_SIZES,
        0,
    );
    number(
        c"borealis.readahead_blocks",
        c"The number of pages that a sequential scan or an index scan requests at a time.",
        &raw mut READAHEAD_BLOCKS,
        library::READAHEAD_BLOCKS,
        0,
    );
    number(
        c"borealis.instance_pid",
        c"Process that PostgreSQL must not outlive; 0: none.",
        &raw mut INSTANCE_PID,
        Range {
            default: 0,
            min: 0,
            max: c_int::MAX,
        },
        0,
    );
    switch(
        c"borealis.warm_start",
        c"Whether a new server automatically loads pages from the page cache into shared buffers.",
        &raw mut WARM_START,
        true,
    );
    switch(
        c"borealis.insights",
        c"Whether sessions are sampled and queries are counted for Performance Insights.",
        &raw mut INSIGHTS,
        true,
    );
    switch(
        c"borealis.compare",
        c"For tests: also keep the files of the cluster, and compare every page read with them.",
        &raw mut COMPARE,
        false,
    );
    switch_in_context(
        aurora::FORCE_SSL,
        aurora::FORCE_SSL_DESCRIPTION,
        &raw mut FORCE_SSL,
        false,
        pg_sys::GucContext::PGC_SIGHUP,
    );
    // Some tools take its mere existence for a sign of RDS.
    if find(aurora::EXTENSIONS).is_some() {
        text(
            aurora::EXTENSIONS,
            c"Tells AWS's drivers that the functions of Aurora exist.",
            &raw mut EXTENSIONS,
        );
    }
    // SAFETY: called while libraries are preloaded, when all of our settings are defined; the name is static.
    unsafe { pg_sys::MarkGUCPrefixReserved(c"borealis".as_ptr()) };
}

fn switch(name: &'static CStr, description: &'static CStr, value: *mut bool, default: bool) {
    switch_in_context(name, description, value, default, pg_sys::GucContext::PGC_POSTMASTER);
}

fn switch_in_context(
    name: &'static CStr,
    description: &'static CStr,
    value: *mut bool,
    default: bool,
    context: pg_sys::GucContext::Type,
) {
    // SAFETY: called while libraries are preloaded, the only time this is allowed; names and addresses are static.
    unsafe {
        pg_sys::DefineCustomBoolVariable(
            name.as_ptr(),
            description.as_ptr(),
            ptr::null(),
            value,
            default,
            context,
            0,
            None,
            None,
            None,
        );
    }
}

fn text(name: &'static CStr, description: &'static CStr, value: *mut *mut c_char) {
    text_in_context(name, description, value, pg_sys::GucContext::PGC_POSTMASTER);
}

fn text_in_context(
    name: &'static CStr,
    description: &'static CStr,
    value: *mut *mut c_char,
    context: pg_sys::GucContext::Type,
) {
    // SAFETY: as in `switch`; `value` points to one of the statics above.
    unsafe {
        pg_sys::DefineCustomStringVariable(
            name.as_ptr(),
            description.as_ptr(),
            ptr::null(),
            value,
            c"".as_ptr(),
            context,
            0,
            None,
            None,
            None,
        );
    }
}

fn number(name: &'static CStr, description: &'static CStr, value: *mut c_int, range: Range, unit: c_int) {
    let Range { default, min, max } = range;
    // SAFETY: as in `switch`; `value` points to one of the statics above.
    unsafe {
        pg_sys::DefineCustomIntVariable(
            name.as_ptr(),
            description.as_ptr(),
            ptr::null(),
            value,
            default,
            min,
            max,
            pg_sys::GucContext::PGC_POSTMASTER,
            unit,
            None,
            None,
            None,
        );
    }
}

fn text_of(value: *mut c_char) -> &'static str {
    if value.is_null() {
        return "";
    }
    // SAFETY: PostgreSQL points a string setting to a NUL-terminated text, and PGC_POSTMASTER ones never change.
    unsafe { CStr::from_ptr(value) }.to_str().unwrap_or_default()
}

/// Whether relations live in a volume: a broker socket is set.
pub fn is_active() -> bool {
    !broker_socket().is_empty()
}

/// Where the instance process answers.
pub fn broker_socket() -> &'static str {
    // SAFETY: set once before the first fork, read on the only thread; so for every function below.
    text_of(unsafe { BROKER_SOCKET })
}

/// Where the cluster endpoint gives its clients away.
pub fn endpoint_socket() -> &'static str {
    // SAFETY: see `broker_socket`.
    text_of(unsafe { ENDPOINT_SOCKET })
}

/// The file for what the overlay has no memory for.
pub fn spill_file() -> &'static str {
    // SAFETY: see `broker_socket`.
    match text_of(unsafe { SPILL_FILE }) {
        "" => "borealis.spill",
        path => path,
    }
}

/// Where the volume's log ended when this instance started; zero, which asks for nothing, if not given.
pub fn start_lsn() -> Lsn {
    // SAFETY: see `broker_socket`.
    text_of(unsafe { START_LSN }).parse().unwrap_or(Lsn::ZERO)
}

/// Whether [`start_lsn`] is a log position, or not given.
pub fn start_lsn_is_valid() -> bool {
    // SAFETY: see `broker_socket`.
    let text = text_of(unsafe { START_LSN });
    text.is_empty() || text.parse::<Lsn>().is_ok()
}

/// The volume that this server runs on; `None` without an instance process.
pub fn volume() -> Option<VolumeId> {
    // SAFETY: see `broker_socket`.
    text_of(unsafe { VOLUME }).parse().ok()
}

/// The application name that only the instance process may use; empty: no name is protected.
pub fn synchronous_name() -> &'static str {
    // SAFETY: see `broker_socket`.
    text_of(unsafe { SYNCHRONOUS_NAME })
}

/// The file in memory that holds the page cache; empty: none.
pub fn cache_memory() -> &'static str {
    // SAFETY: see `broker_socket`.
    text_of(unsafe { CACHE_MEMORY })
}

/// The libraries that the operator has declared safe for pooling, separated by commas.
pub fn poolable_libraries() -> String {
    // SAFETY: the setting is never null. It is read on the only thread, and copied before a reload can free it.
    unsafe { CStr::from_ptr(POOLABLE_LIBRARIES) }
        .to_string_lossy()
        .into_owned()
}

/// Pages the cache has memory for.
pub fn cache_pages() -> usize {
    // SAFETY: see `broker_socket`; never negative, by the limits above.
    unsafe { CACHE_KIB as usize * 1024 / units::PAGE_BYTES }
}

/// The file for pages that the cache has no memory for; empty: none.
pub fn cache_disk() -> &'static str {
    // SAFETY: see `broker_socket`.
    text_of(unsafe { CACHE_DISK })
}

/// Pages the cache may have on disk.
pub fn cache_disk_pages() -> usize {
    // SAFETY: see `broker_socket`; never negative, by the limits above.
    unsafe { CACHE_DISK_MIB as usize * 1024 * 1024 / units::PAGE_BYTES }
}

/// Pages the overlay has memory for.
pub fn overlay_pages() -> usize {
    // SAFETY: see `broker_socket`; never negative, by the limits above.
    unsafe { OVERLAY_KIB as usize * 1024 / units::PAGE_BYTES }
}

/// The size of an encrypted page in the spill file.
pub const SPILLED_PAGE_BYTES: usize = units::PAGE_BYTES + encryption::OVERHEAD_BYTES;

/// Pages the spill file may grow to.
pub fn spill_pages_max() -> usize {
    // SAFETY: see `broker_socket`; never negative, by the limits above.
    unsafe { SPILL_MIB_MAX as usize * 1024 * 1024 / SPILLED_PAGE_BYTES }
}

/// Forks the size table holds.
pub fn relation_sizes() -> usize {
    // SAFETY: see `broker_socket`; never negative, by the limits above.
    unsafe { RELATION_SIZES as usize }
}

/// The most pages announced ahead of a sequential read.
pub fn readahead_blocks() -> u16 {
    // SAFETY: see `broker_socket`; at most 1024, by the limits above.
    unsafe { READAHEAD_BLOCKS as u16 }
}

/// The process that PostgreSQL must not outlive.
pub fn instance_pid() -> Option<libc::pid_t> {
    // SAFETY: see `broker_socket`.
    let pid = unsafe { INSTANCE_PID };
    (pid != 0).then_some(pid)
}

/// Whether to bring what the page cache kept into buffers when the server starts.
pub fn warm_start() -> bool {
    // SAFETY: see `broker_socket`.
    unsafe { WARM_START }
}

/// Whether sessions are sampled and queries are counted.
pub fn insights() -> bool {
    // SAFETY: see `broker_socket`.
    unsafe { INSIGHTS }
}

/// Whether TCP clients must use TLS.
pub fn forces_ssl() -> bool {
    // SAFETY: a plain variable, which only this thread changes.
    unsafe { FORCE_SSL }
}

/// Whether to keep the files of the cluster too, and compare.
pub fn compare() -> bool {
    // SAFETY: see `broker_socket`.
    unsafe { COMPARE }
}

/// What is where, for the size that is set.
pub fn cache_layout() -> Layout {
    let disk_pages = if cache_disk().is_empty() { 0 } else { cache_disk_pages() };
    Layout::new(cache_pages(), disk_pages)
}

/// The setting of PostgreSQL that has exactly this name.
pub fn find(name: &CStr) -> Option<*mut pg_sys::config_generic> {
    // SAFETY: each setting has a name.
    version::settings::all().find(|setting| unsafe { CStr::from_ptr((**setting).name) } == name)
}
