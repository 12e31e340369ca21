//! Reads MySQL's system variables without running a statement, and makes some of them read-only.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::{NonNull, null, null_mut};
use std::sync::LazyLock;
use std::sync::Mutex;

use innodb_library::calls;
use innodb_library::instance::locked;
use innodb_library::plugin_variables::BasicVariable;
use innodb_library::server::Scope;
use innodb_library::symbols::{find, function};

use crate::plugins::Plugin;
use crate::thd::{Session, Text, session};

/// The flag of a plugin's read-only variable, and that of one of the server's own.
const READ_ONLY_OF_PLUGIN: c_int = 0x200;
const READ_ONLY: c_int = 0x400;
/// The kind of a shown value that is a [`Variable`].
const SYSTEM_VARIABLE: c_int = 17;
/// The room for a value that is no string, with some to spare.
const SHOWN_BYTES: usize = 2048;
const INNODB_PREFIX: &str = "innodb_";
const OWN_PREFIX: &str = "borealis_";

/// The declaration of a plugin's variable. Only a Boolean without a value of each session has the last two fields.
type PluginVariable = BasicVariable<bool>;

/// The beginning of a variable as the server has it.
#[repr(C)]
pub(crate) struct Variable {
    methods: *const (),
    next: *mut Variable,
    name: *const c_char,
    unused: [usize; 3],
    flags: c_int,
}

/// The beginning of one assignment of `SET`.
#[repr(C)]
pub(crate) struct Assignment {
    methods: *const (),
    /// It is null for `DEFAULT`.
    pub(crate) value: *const (),
    pub(crate) scope: c_int,
    /// Once it is checked: the new value of a number, a switch or an enumeration.
    pub(crate) number: u64,
}

/// Something that `SHOW` shows.
#[repr(C)]
struct Shown {
    name: *const c_char,
    value: *const c_void,
    kind: c_int,
    scope: c_int,
}

type Show = unsafe extern "C" fn(
    Session,
    &Shown,
    Scope,
    c_int,
    *mut c_void,
    &mut usize,
    *mut u8,
    &mut usize,
    &mut bool,
) -> *const u8;

struct Symbols {
    find: unsafe extern "C" fn(*const u8, usize) -> *mut Variable,
    /// The last two arguments are the empty name of a key cache.
    value: unsafe extern "C" fn(usize, Session, Scope, usize, *const u8) -> *const c_void,
    show: Show,
    /// The address of the mutex of the global values.
    lock: usize,
}

// SAFETY: the names of the symbols encode their arguments.
static SYMBOLS: LazyLock<Symbols> = LazyLock::new(|| unsafe {
    Symbols {
        find: function(c"_Z19intern_find_sys_varPKcm"),
        value: function(c"_ZN7sys_var9value_ptrEP3THD13enum_var_typeSt17basic_string_viewIcSt11char_traitsIcEE"),
        show: function(c"_Z16get_one_variableP3THDPK8SHOW_VAR13enum_var_type20enum_mysql_show_typeP17System_status_varPPK12CHARSET_INFOPcPmPb"),
        lock: find::<()>(c"LOCK_global_system_variables").expose_provenance(),
    }
});
/// The addresses of those of InnoDB's and the library's variables that were ever assigned. Other plugins may be uninstalled.
static OF_BUILT_IN_PLUGINS: Mutex<Vec<(String, usize)>> = Mutex::new(Vec::new());

/// Looks up the server's symbols.
pub(crate) fn install() {
    LazyLock::force(&SYMBOLS);
}

impl Variable {
    pub(crate) fn name(&self) -> String {
        // SAFETY: the name is a C string.
        unsafe { CStr::from_ptr(self.name) }.to_string_lossy().into_owned()
    }

    /// It is about to be assigned. Returns whether [`text`] can read it.
    pub(crate) fn remember(&self, name: &str) -> bool {
        if lookup(name).is_none() && (name.starts_with(INNODB_PREFIX) || name.starts_with(OWN_PREFIX)) {
            locked(&OF_BUILT_IN_PLUGINS).push((name.to_owned(), std::ptr::from_ref(self).expose_provenance()));
        }
        lookup(name).is_some()
    }
}

fn of_server(name: &str) -> Option<NonNull<Variable>> {
    // SAFETY: the length is not zero, which would mean a C string.
    NonNull::new((!name.is_empty()).then(|| unsafe { (SYMBOLS.find)(name.as_ptr(), name.len()) })?)
}

fn lookup(name: &str) -> Option<usize> {
    let of_plugin = || {
        locked(&OF_BUILT_IN_PLUGINS)
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, address)| *address)
    };
    of_server(name)
        .map(|variable| variable.as_ptr().expose_provenance())
        .or_else(of_plugin)
}

/// The address of a variable of the server itself. It exists only once MySQL has started.
pub(crate) fn built_in(name: &str) -> usize {
    lookup(name).unwrap_or_else(|| calls::end(format_args!("this MySQL has no system variable {name}")))
}

/// Where a session has its value of such a variable.
///
/// # Safety
/// The session must be this thread's, and `T` the type that the variable shows.
pub(crate) unsafe fn value<T>(variable: usize, session: Session) -> *const T {
    // SAFETY: see above.
    unsafe { (SYMBOLS.value)(variable, session, Scope::Session, 0, null()).cast() }
}

/// The value as this thread's session would show it. `None` stands for `NULL`, and for an unknown name.
pub(crate) fn text(name: &str, scope: Scope) -> Option<Vec<u8>> {
    let (session, value) = (session()?, std::ptr::with_exposed_provenance(lookup(name)?));
    let shown = Shown {
        name: c"".as_ptr(),
        value,
        kind: SYSTEM_VARIABLE,
        scope: 0,
    };
    let (mut room, mut length, mut is_null) = ([0; SHOWN_BYTES], 0, false);
    let lock = std::ptr::with_exposed_provenance_mut(SYMBOLS.lock);
    // SAFETY: the session is this thread's, which does not hold the mutex. That keeps a global string until it is copied.
    unsafe {
        libc::pthread_mutex_lock(lock);
        let start = (SYMBOLS.show)(
            session,
            &shown,
            scope,
            SYSTEM_VARIABLE,
            null_mut(),
            &mut 0,
            room.as_mut_ptr(),
            &mut length,
            &mut is_null,
        );
        // It shows a missing character set as an empty text.
        is_null |= length == 0 && (SYMBOLS.value)(value.addr(), session, scope, 0, null()).is_null();
        let text = (!is_null).then(|| Text(start, length).bytes().to_vec());
        libc::pthread_mutex_unlock(lock);
        text
    }
}

/// Whether `SET GLOBAL` can change a variable of the server, of InnoDB or of the library.
pub(crate) fn is_dynamic(name: &str) -> bool {
    let of_innodb = name
        .strip_prefix(INNODB_PREFIX)
        .and_then(|name| find_of_innodb(name.as_bytes()));
    // SAFETY: the variables are static data.
    unsafe {
        of_server(name).is_some_and(|variable| variable.as_ref().flags & READ_ONLY == 0)
            || name.starts_with(OWN_PREFIX)
            || of_innodb.is_some_and(|variable| (*variable).header.flags & READ_ONLY_OF_PLUGIN == 0)
    }
}

fn find_of_innodb(name: &[u8]) -> Option<*mut PluginVariable> {
    // SAFETY: the declaration and the variables are static data, and their list ends with null.
    unsafe {
        let first = (*find::<Plugin>(c"builtin_innobase_plugin"))
            .variables
            .cast::<*mut PluginVariable>();
        let mut variables = (0..)
            .map(|index| *first.add(index))
            .take_while(|variable| !variable.is_null());
        variables.find(|variable| CStr::from_ptr((**variable).header.name).to_bytes() == name)
    }
}

fn of_innodb(name: &CStr) -> *mut PluginVariable {
    find_of_innodb(name.to_bytes())
        .unwrap_or_else(|| calls::end(format_args!("this MySQL has no InnoDB setting {name:?}")))
}

/// Makes one of InnoDB's variables read-only, before MySQL registers it. Its name has no prefix.
pub(crate) fn protect_of_innodb(name: &CStr) {
    // SAFETY: the variables are writable, and the process has one thread.
    unsafe { (*of_innodb(name)).header.flags |= READ_ONLY_OF_PLUGIN }
}

/// Gives `@@innodb_read_only` a value of its own. InnoDB itself stays writable, because a reader applies the binlog.
pub(crate) fn show_read_only() {
    // SAFETY: as above. This variable is a Boolean.
    let variable = unsafe { &mut *of_innodb(c"read_only") };
    (variable.value, variable.default) = (Box::into_raw(Box::new(true)), true);
}

/// The same as [`protect_of_innodb`] for a variable of the server itself.
pub(crate) fn protect(name: &CStr) {
    // SAFETY: the variables are static, writable data, and their chain ends with null.
    unsafe {
        let named = |name: &CStr| {
            let first = NonNull::new(*find::<*mut Variable>(c"all_sys_vars"));
            let mut variables = std::iter::successors(first, |variable| NonNull::new(variable.as_ref().next));
            variables.find(|variable| CStr::from_ptr(variable.as_ref().name) == name)
        };
        let is_read_only = |variable: NonNull<Variable>| variable.as_ref().flags & READ_ONLY != 0;
        // A variable that is always read-only shows that this build has the flags in the same place.
        match named(name).filter(|variable| !is_read_only(*variable) && named(c"port").is_some_and(is_read_only)) {
            Some(mut variable) => variable.as_mut().flags |= READ_ONLY,
            None => calls::end(format_args!("this MySQL keeps its setting {name:?} in an unknown way")),
        }
    }
}
