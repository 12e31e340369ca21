//! The settings that a session has made, as fields in the shared state: a name, a value, by which right it was set, and which
//! role it names.
//!
//! Those of the startup message come again with it. All others are the next server's own.
//!
//! Source: guc.c (`RestoreGUCState`, `push_old_value`) of PostgreSQL 15.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::{CStr, CString, c_char};

use pg_session::fields;

use super::{placeholders, socket_options};
use crate::binding::pg_guard_ffi_boundary;
use crate::binding::pg_sys::{self, GucAction, GucContext, GucSource, GucStackState, config_generic, config_type};
use crate::server::process_local::ProcessLocal;
use crate::server::{errors, process, unguarded};
use crate::version;

/// The one setting of a login in which the clients of a backend may differ.
pub(super) const APPLICATION: &CStr = c"application_name";
/// These end with their transaction, or have no value to read.
const PASSING: [&CStr; 4] = [
    c"transaction_isolation",
    c"transaction_read_only",
    c"transaction_deferrable",
    c"seed",
];
/// These follow all others, in this order: the first resets the second, and either takes rights away.
const LAST: [&CStr; 2] = [c"session_authorization", c"role"];
/// `pg_db_role_setting`.
const DEFAULTS_CATALOG: pg_sys::Oid = pg_sys::Oid::from_u32(2964);

unsafe extern "C-unwind" {
    fn ApplySetting(
        snapshot: pg_sys::Snapshot,
        database: pg_sys::Oid,
        role: pg_sys::Oid,
        catalog: pg_sys::Relation,
        source: GucSource::Type,
    );
}

/// Those that a session may set. Their libraries define them, and never take them back.
static OF_EXTENSIONS: ProcessLocal<RefCell<Vec<&'static config_generic>>> = ProcessLocal(RefCell::new(Vec::new()));
/// The size that PostgreSQL's list of libraries had when they were found. That list only grows.
static FOUND_FOR_BYTES: ProcessLocal<Cell<usize>> = ProcessLocal(Cell::new(0));

/// Valid until a setting is defined or changed.
fn all() -> impl Iterator<Item = &'static config_generic> {
    // SAFETY: each begins with the common part.
    version::settings::all().map(|setting| unsafe { &*setting })
}

fn name_of(setting: &config_generic) -> &CStr {
    // SAFETY: it lives as long as the setting.
    unsafe { CStr::from_ptr(setting.name) }
}

/// Whether the transaction at hand has set it for the session.
fn is_changing(setting: *const config_generic) -> bool {
    // SAFETY: a setting of PostgreSQL's, whose stack lives as long as the transaction.
    unsafe {
        let lasts =
            |entry: &pg_sys::GucStack| matches!(entry.state, GucStackState::GUC_SET | GucStackState::GUC_SET_LOCAL);
        (*setting).stack.as_ref().is_some_and(lasts) && !PASSING.contains(&name_of(&*setting))
    }
}

pub(super) fn is_changing_any() -> bool {
    all().any(|setting| is_changing(setting))
}

/// A function of an extension may set one without any statement.
pub(super) fn is_changing_one_of_an_extension() -> bool {
    let libraries_bytes = unguarded::EstimateLibraryStateSpace();
    // This very transaction, or the session's move to this backend, may have loaded the library.
    if FOUND_FOR_BYTES.replace(libraries_bytes) != libraries_bytes {
        find_those_of_extensions();
    }
    OF_EXTENSIONS.with_borrow(|settings| settings.iter().any(|setting| is_changing(*setting)))
}

#[cold]
#[inline(never)]
fn find_those_of_extensions() {
    let found = all().filter(|setting| {
        setting.group == pg_sys::config_group::CUSTOM_OPTIONS
            && GucContext::PGC_SUSET <= setting.context
            && !placeholders::is_one(setting)
    });
    OF_EXTENSIONS.with_borrow_mut(|settings| *settings = found.collect());
}

/// Names and values of those that the login has given: by its startup message, its role and its database. Before any is changed.
pub(super) fn of_login() -> BTreeSet<(CString, Vec<u8>)> {
    let sources = GucSource::PGC_S_GLOBAL..=GucSource::PGC_S_CLIENT;
    let given = all().filter(|setting| sources.contains(&setting.source) && name_of(setting) != APPLICATION);
    given
        .map(|setting| (name_of(setting).to_owned(), value_of(setting)))
        .collect()
}

/// In a transaction, after [`reset`]: takes what role and database say now, as a login does (`process_settings`, postinit.c), so that
/// [`of_login`] lacks what they say no more. `false`: a session has left a name, or the startup message needs a right.
pub(super) fn take_defaults_anew() -> bool {
    let is_doubtful = |setting: &config_generic| match setting.source {
        GucSource::PGC_S_DEFAULT => placeholders::is_one(setting),
        GucSource::PGC_S_CLIENT => setting.context != GucContext::PGC_USERSET || LAST.contains(&name_of(setting)),
        _ => false,
    };
    if all().any(is_doubtful) {
        return false;
    }
    // SAFETY: PostgreSQL's own settings, whose sources only say who may override them. The catalog and its snapshot are given back.
    unsafe {
        for setting in version::settings::all() {
            if (GucSource::PGC_S_GLOBAL..=GucSource::PGC_S_DATABASE_USER).contains(&(*setting).source) {
                version::settings::forget_source(&mut *setting);
            }
        }
        let (database, role, any) = (process::database(), pg_sys::GetSessionUserId(), pg_sys::InvalidOid);
        let catalog = pg_sys::table_open(DEFAULTS_CATALOG, pg_sys::AccessShareLock as i32);
        let snapshot = pg_sys::RegisterSnapshot(pg_sys::GetCatalogSnapshot(DEFAULTS_CATALOG));
        for (database, role, source) in [
            (database, role, GucSource::PGC_S_DATABASE_USER),
            (any, role, GucSource::PGC_S_USER),
            (database, any, GucSource::PGC_S_DATABASE),
            (any, any, GucSource::PGC_S_GLOBAL),
        ] {
            pg_guard_ffi_boundary(|| ApplySetting(snapshot, database, role, catalog, source));
        }
        pg_sys::UnregisterSnapshot(snapshot);
        pg_sys::table_close(catalog, pg_sys::AccessShareLock as i32);
    }
    true
}

/// What a setting whose value is a text has after `RESET`.
pub(super) fn default_of(name: &CStr) -> CString {
    // SAFETY: PostgreSQL has such a setting, and its text is copied at once.
    unsafe { CStr::from_ptr(pg_sys::GetConfigOptionResetString(name.as_ptr())).to_owned() }
}

/// In a transaction: takes back all that a session has set, as `DISCARD ALL` does, and makes this the name that its client gave.
/// Custom settings become unknown again, but for those that the next session has `made`.
pub(super) fn reset(application: &CStr, mut made: &[u8]) {
    let wanted: BTreeSet<&[u8]> = std::iter::from_fn(|| fields::take(&mut made).map(|[name, _, _]| name)).collect();
    placeholders::remove_but(|name| wanted.contains(name.to_bytes_with_nul()));
    let set = |name: &CStr, value, source| {
        let (context, action) = (GucContext::PGC_USERSET, GucAction::GUC_ACTION_SET);
        // SAFETY: texts, or null for the default.
        unsafe {
            pg_sys::set_config_option(
                name.as_ptr(),
                value,
                context,
                source,
                action,
                true,
                pg_sys::PGERROR as i32,
                false,
            )
        };
    };
    LAST.into_iter()
        .for_each(|name| set(name, std::ptr::null(), GucSource::PGC_S_SESSION));
    // SAFETY: in a transaction.
    unsafe { pg_sys::ResetAllOptions() };
    if default_of(APPLICATION).as_c_str() != application {
        set(APPLICATION, application.as_ptr(), GucSource::PGC_S_CLIENT);
    }
}

/// Outside of a transaction.
pub(super) fn of_session() -> Vec<u8> {
    let is_made = |setting: &config_generic| setting.source == GucSource::PGC_S_SESSION;
    let mut made: Vec<_> = all()
        .filter(|setting| {
            (is_made(setting) || placeholders::is_of_session(setting)) && !PASSING.contains(&name_of(setting))
        })
        .collect();
    // Equal settings must give equal bytes on every backend.
    made.sort_by_cached_key(|setting| {
        let name = name_of(setting);
        (
            LAST.iter().position(|last| *last == name),
            name.to_bytes().to_ascii_lowercase(),
        )
    });
    let mut bytes = Vec::new();
    for setting in made {
        let value = if is_made(setting) {
            value_of(setting)
        } else {
            Vec::new()
        };
        let named = role_named_by(name_of(setting));
        let right = [setting.scontext, setting.srole.to_u32(), named.to_u32()].map(u32::to_le_bytes);
        fields::put(&mut bytes, name_of(setting).to_bytes_with_nul());
        fields::put(&mut bytes, &value);
        fields::put(&mut bytes, right.as_flattened());
    }
    bytes
}

/// A session keeps the role that it has set, whatever becomes of the name: another role may have that by now.
fn role_named_by(setting: &CStr) -> pg_sys::Oid {
    // SAFETY: plain variables of this process.
    unsafe {
        match LAST.iter().position(|last| *last == setting) {
            Some(0) => pg_sys::GetSessionUserId(),
            Some(_) => pg_sys::GetCurrentRoleId(),
            None => pg_sys::InvalidOid,
        }
    }
}

/// What a role is called now; in a transaction.
fn name_of_role(role: u32) -> *const c_char {
    // SAFETY: the name lives as long as the transaction.
    let name = unsafe { pg_sys::GetUserNameFromId(role.into(), true) };
    if name.is_null() {
        errors::die(
            "the role that the session has set was dropped".to_owned(),
            "Connect again.",
        );
    }
    name
}

/// As a text with its zero.
fn value_of(setting: *const config_generic) -> Vec<u8> {
    // SAFETY: the type says what follows the common part. PostgreSQL's text is copied before it writes another.
    unsafe {
        if (*setting).vartype == config_type::PGC_REAL {
            // PostgreSQL would show six digits.
            let value = *(*setting.cast::<pg_sys::config_real>()).variable;
            return CString::new(format!("{value:e}"))
                .unwrap_or_default()
                .into_bytes_with_nul();
        }
        let value = pg_sys::GetConfigOption((*setting).name, false, false);
        if value.is_null() { c"" } else { CStr::from_ptr(value) }
            .to_bytes_with_nul()
            .to_vec()
    }
}

/// In a transaction. PostgreSQL checks each value, and the right to a role, anew.
pub(super) fn restore(mut made: &[u8]) {
    while let Some([name, value, right]) = fields::take(&mut made) {
        socket_options::before_restoring(name);
        let [context, role, named] = [0, 1, 2].map(|at| u32::from_le_bytes(right.as_chunks().0[at]));
        // A placeholder without a value is only to exist, and a library may have taken its name since.
        let (value, context, level) = match value {
            [] => (std::ptr::null(), GucContext::PGC_USERSET, pg_sys::DEBUG1),
            _ if named != 0 => (name_of_role(named), context, pg_sys::PGERROR),
            value => (value.as_ptr().cast(), context, pg_sys::PGERROR),
        };
        let (source, action) = (GucSource::PGC_S_SESSION, GucAction::GUC_ACTION_SET);
        // SAFETY: texts that `of_session` wrote with their zeros; PostgreSQL copies them.
        unsafe {
            let name = name.as_ptr().cast();
            pg_sys::set_config_option_ext(
                name,
                value,
                context,
                source,
                role.into(),
                action,
                true,
                level as i32,
                false,
            );
        }
    }
}
