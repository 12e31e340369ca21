//! MySQL's sessions, through the functions that it exports.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_void};
use std::ptr::null_mut;
use std::sync::LazyLock;

use innodb_library::calls;
use innodb_library::symbols::function;
use innodb_library::thd::PROBE_WORDS;
pub(crate) use innodb_library::thd::{Commands, Session};

/// `ER_NOT_SUPPORTED_YET`.
const UNSUPPORTED: c_uint = 1235;
/// `ER_OPTION_PREVENTS_STATEMENT`, which `read_only` also raises.
const PREVENTED: c_uint = 1290;
/// `VIO_TYPE_SSL`.
const TLS: c_int = 4;
/// Among the flags of a kind of statement, the one that all DDL has.
const IMPLICIT_COMMIT: c_uint = 1 << 6;

/// These commit implicitly like DDL, but change no data.
static HARMLESS: Commands = Commands::named(&[c"set_option", c"analyze", c"check", c"flush"]);

/// A pointer and a length.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Text(pub(crate) *const u8, pub(crate) usize);

/// A session's account and privileges. Within a stored program they are the definer's.
pub(crate) type Context = *mut c_void;

/// The functions that describe a session.
pub(crate) struct Accessors {
    current: extern "C" fn() -> Session,
    pub(crate) id: unsafe extern "C" fn(Session) -> u64,
    pub(crate) options: unsafe extern "C" fn(Session, u64) -> u64,
    pub(crate) killed: unsafe extern "C" fn(Session) -> c_int,
    pub(crate) has_failed: unsafe extern "C" fn(Session) -> bool,
    pub(crate) is_replica: unsafe extern "C" fn(Session) -> c_int,
    pub(crate) is_in_transaction: unsafe extern "C" fn(Session) -> bool,
    pub(crate) skips_binlog: unsafe extern "C" fn(Session) -> bool,
    pub(crate) statement: unsafe extern "C" fn(Session) -> Text,
    transport: unsafe extern "C" fn(Session) -> c_int,
    commits_implicitly: unsafe extern "C" fn(Session, c_uint) -> bool,
    /// The index of the first word of its database's name.
    database_at: usize,
    context: unsafe extern "C" fn(Session, &mut Context) -> bool,
    option: unsafe extern "C" fn(Context, *const c_char, *mut c_void) -> bool,
    /// The beginning and the end of an array of users and hosts.
    roles: unsafe extern "C" fn(Context) -> *const [*const [Text; 2]; 2],
    raise: unsafe extern "C" fn(c_uint, *const c_char, c_int, ...),
}

// SAFETY: the names of the symbols encode their arguments. The others belong to the interface for plugins.
pub(crate) static THD: LazyLock<Accessors> = LazyLock::new(|| unsafe {
    Accessors {
        current: function(c"_Z19thd_get_current_thdv"),
        id: function(c"thd_get_thread_id"),
        options: function(c"thd_test_options"),
        killed: function(c"thd_killed"),
        has_failed: function(c"_Z12thd_is_errorPK3THD"),
        is_replica: function(c"_Z16thd_slave_threadPK3THD"),
        is_in_transaction: function(c"_Z36thd_in_active_multi_stmt_transactionPK3THD"),
        skips_binlog: function(c"_ZNK3THD31is_current_stmt_binlog_disabledEv"),
        statement: function(c"_Z16thd_query_unsafeP3THD"),
        transport: function(c"_ZNK3THD12get_vio_typeEv"),
        commits_implicitly: function(c"_Z27stmt_causes_implicit_commitPK3THDj"),
        database_at: find_database(),
        context: function(c"_Z24thd_get_security_contextP3THDPP16Security_context"),
        option: function(c"_Z27security_context_get_optionP16Security_contextPKcPv"),
        roles: function(c"_ZN16Security_context16get_active_rolesEv"),
        raise: function(c"_Z15my_printf_errorjPKciz"),
    }
});

impl Text {
    const NONE: Text = Text(std::ptr::null(), 0);

    /// # Safety
    /// The pointer must be null, or its bytes must outlive the result.
    pub(crate) unsafe fn bytes<'a>(self) -> &'a [u8] {
        if self.0.is_null() {
            return &[];
        }
        // SAFETY: see above.
        unsafe { std::slice::from_raw_parts(self.0, self.1) }
    }
}

/// This thread's session.
pub(crate) fn session() -> Option<Session> {
    Some((THD.current)()).filter(|session| !session.is_null())
}

/// Whether this thread applies another server's binlog.
pub(crate) fn is_replica() -> bool {
    // SAFETY: the session is this thread's.
    session().is_some_and(|session| unsafe { (THD.is_replica)(session) } != 0)
}

/// Whether this thread's client has begun TLS.
pub(crate) fn has_tls() -> bool {
    // SAFETY: the session is this thread's.
    session().is_some_and(|session| unsafe { (THD.transport)(session) } == TLS)
}

/// # Safety
/// The session must be this thread's, and run a statement.
pub(crate) unsafe fn is_ddl(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { (THD.commits_implicitly)(session, IMPLICIT_COMMIT) && !HARMLESS.has_statement_of(session) }
}

/// The context of this thread's session.
pub(crate) fn context() -> Option<Context> {
    let mut context = null_mut();
    // SAFETY: the session is this thread's.
    (!unsafe { (THD.context)(session()?, &mut context) }).then_some(context)
}

/// A name in that context, such as `priv_user`. It lasts until this thread returns to the server.
pub(crate) fn name(option: &CStr) -> &'static [u8] {
    let mut text = Text::NONE;
    // SAFETY: the callers name options that are texts.
    unsafe {
        context().inspect(|context| _ = (THD.option)(*context, option.as_ptr(), (&raw mut text).cast()));
        text.bytes()
    }
}

/// Whether that context has `SUPER`.
pub(crate) fn is_superuser() -> bool {
    let mut has_it = false;
    if let Some(context) = context() {
        // SAFETY: the option is a Boolean.
        unsafe { (THD.option)(context, c"privilege_super".as_ptr(), (&raw mut has_it).cast()) };
    }
    has_it
}

/// The user and the host of each current role in that context. They last as long as a [`name`].
pub(crate) fn roles() -> impl Iterator<Item = [&'static [u8]; 2]> {
    // SAFETY: the context is this thread's. An empty array may have null pointers.
    let roles = context().map_or(&[][..], |context| unsafe {
        match *(THD.roles)(context) {
            [start, end] if start == end => &[],
            [start, end] => std::slice::from_raw_parts(start, end.offset_from_unsigned(start)),
        }
    });
    // SAFETY: the same.
    roles.iter().map(|role| role.map(|part| unsafe { part.bytes() }))
}

/// The current database of this thread's session. It lasts as long as a [`name`].
pub(crate) fn database() -> &'static [u8] {
    // SAFETY: the session is this thread's, and has a text there.
    session().map_or(&[], |session| unsafe {
        session
            .cast::<usize>()
            .add(THD.database_at)
            .cast::<Text>()
            .read()
            .bytes()
    })
}

/// Gives a session of zeros a database, to see which words change.
fn find_database() -> usize {
    let (mut words, name) = (vec![0; PROBE_WORDS], "probe");
    // SAFETY: the name of the symbol encodes its arguments. The function uses only that field and a mutex, for which zeros are valid.
    unsafe {
        let set: unsafe extern "C" fn(*mut usize, &Text) -> bool = function(c"_ZN3THD6set_dbERK17MYSQL_LEX_CSTRING");
        set(words.as_mut_ptr(), &Text(name.as_ptr(), name.len()));
    }
    let found = words.windows(2).position(|pair| pair[0] != 0 && pair[1] == name.len());
    found.unwrap_or_else(|| calls::end("this MySQL keeps a session's database in an unknown way"))
}

/// Sets the error of this thread's statement. The caller must also make it fail.
pub(crate) fn raise(number: c_uint, message: &str) {
    if session().is_some() {
        let message = CString::new(message).unwrap_or_default();
        // SAFETY: the format takes one string.
        unsafe { (THD.raise)(number, c"%s".as_ptr(), 0, message.as_ptr()) }
    }
}

/// The same for what no instance supports,
pub(crate) fn refuse(what: &str) {
    raise(UNSUPPORTED, &format!("Borealis does not support {what}"));
}

/// and for what the instance's role prevents.
pub(crate) fn prevent(message: &str) {
    raise(PREVENTED, message);
}
