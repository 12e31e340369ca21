//! Takes part in each login: it admits a session from another server, checks IAM tokens, and reports to the audit log.
//!
//! Invariant: a client without TLS is never asked for its token.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_ulong};
use std::io;
use std::ptr::null;
use std::sync::OnceLock;

use innodb_library::logins::{Connection, admit};
use innodb_library::patches::Stock;
use innodb_library::symbols::find;
use innodb_library::{audit, iam, sessions};
use login_messages::TokenLogin;

use crate::plugins::{self, Plugin};
use crate::thd::{Session, Text, has_tls, name};

const ACCEPTED: c_int = -1;
const REFUSED: c_int = 1;
/// The plugins that check passwords.
const PASSWORD_PLUGINS: [&CStr; 3] = [
    c"builtin_caching_sha2_password_plugin",
    c"builtin_mysql_native_password_plugin",
    c"builtin_sha256_password_plugin",
];
/// The challenge for a session from another server, whose response counts for nothing.
const NO_CHALLENGE: &[u8; 21] = b"borealisnochallenge!\0";

type Authenticate = unsafe extern "C" fn(*mut Connection, *mut Login) -> c_int;

/// The descriptor of an authentication plugin.
#[repr(C)]
struct Descriptor {
    interface_version: c_int,
    client_plugin: *const c_char,
    authenticate: Authenticate,
    /// These make, check and prepare what an account stores.
    generate: extern "C" fn(*mut c_char, &mut c_uint) -> c_int,
    validate: extern "C" fn() -> c_int,
    prepare: extern "C" fn(*const c_char, c_uint, *mut u8, &mut u8) -> c_int,
    flags_and_comparison: [usize; 2],
}

/// The beginning of what a plugin is told about a login.
#[repr(C)]
struct Login {
    user: *const u8,
    user_bytes: c_uint,
    stored: *const u8,
    stored_bytes: c_ulong,
    account_and_external_user: [u8; 97 + 512],
    has_password: c_int,
}

static PASSWORD_CHECKS: OnceLock<[Authenticate; PASSWORD_PLUGINS.len()]> = OnceLock::new();
static LOG_IN: Stock<unsafe extern "C" fn(Session, c_int) -> c_int> = Stock::new();

thread_local! {
    /// Whether this thread's last login has succeeded. MySQL gives a session its account before it has decided that.
    pub(crate) static HAS_LOGGED_IN: Cell<bool> = const { Cell::new(false) };
}

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the name of the symbol encodes its arguments.
    unsafe { LOG_IN.wrap(c"_Z16acl_authenticateP3THD19enum_server_command", log_in) }
}

/// Must run after MySQL's static data is complete, and before it registers its plugins.
pub(crate) fn install_plugins() {
    let ours: [Authenticate; _] = [check_password::<0>, check_password::<1>, check_password::<2>];
    // SAFETY: the declarations and their descriptors are static, writable data, and the process has one thread.
    unsafe {
        let declared = PASSWORD_PLUGINS.map(|name| *find::<Plugin>(name));
        let descriptor = |index: usize| &mut *declared[index].descriptor.cast::<Descriptor>();
        PASSWORD_CHECKS.get_or_init(|| {
            std::array::from_fn(|index| std::mem::replace(&mut descriptor(index).authenticate, ours[index]))
        });
        let of_tokens = Descriptor {
            interface_version: descriptor(0).interface_version,
            client_plugin: c"mysql_clear_password".as_ptr(),
            authenticate: check_token,
            generate: store_nothing,
            validate: accept_anything,
            prepare: prepare_nothing,
            flags_and_comparison: [0; 2],
        };
        let of_tokens = Box::into_raw(Box::new(of_tokens)).cast();
        plugins::add(
            declared[0].kind,
            of_tokens,
            c"AWSAuthenticationPlugin",
            c"IAM database authentication",
        );
    }
}

/// Also runs for `COM_CHANGE_USER`.
unsafe extern "C" fn log_in(session: Session, command: c_int) -> c_int {
    HAS_LOGGED_IN.set(false);
    // SAFETY: the arguments are MySQL's.
    let error = unsafe { LOG_IN.get()(session, command) };
    HAS_LOGGED_IN.set(error == 0);
    // A health check connects, and leaves without naming a user.
    match error != 0 && name(c"user").is_empty() {
        true => audit::forget_login(),
        false => audit::report_login((error != 0).then(|| "Access denied".to_owned())),
    }
    error
}

unsafe extern "C" fn check_password<const PLUGIN: usize>(connection: *mut Connection, login: *mut Login) -> c_int {
    // SAFETY: both arguments belong to this thread's login. MySQL finds the account while it reads the first packet, which fails if
    // that account has another plugin.
    unsafe {
        let outcome = match sessions::is_resuming() {
            true if ((*connection).write_packet)(connection, NO_CHALLENGE.as_ptr(), NO_CHALLENGE.len() as c_int)
                != 0 =>
            {
                return REFUSED;
            }
            true if ((*connection).read_packet)(connection, &mut null()) < 0 => return REFUSED,
            true => REFUSED,
            false => PASSWORD_CHECKS.get().expect("the plugins are wrapped")[PLUGIN](connection, login),
        };
        if outcome != ACCEPTED && !sessions::is_resuming() {
            return outcome;
        }
        let Login {
            user,
            user_bytes,
            stored,
            stored_bytes,
            ..
        } = *login;
        let is_admitted = admit(Connection::socket(connection), Text(user, user_bytes as usize).bytes())
            && sessions::admits(
                "password",
                Text(stored, stored_bytes as usize).bytes(),
                outcome == ACCEPTED,
            );
        if is_admitted { ACCEPTED } else { REFUSED }
    }
}

unsafe extern "C" fn check_token(connection: *mut Connection, login: *mut Login) -> c_int {
    audit::METHOD.set(Some("iam"));
    // SAFETY: both arguments belong to this thread's login. A packet is valid until the next read.
    unsafe {
        (*login).has_password = 1;
        let mut token = None;
        if has_tls() {
            let mut packet = null();
            let Ok(count) = ((*connection).read_packet)(connection, &raw mut packet).try_into() else {
                return REFUSED;
            };
            token = Some(Text(packet, count).bytes());
        }
        let user = Text((*login).user, (*login).user_bytes as usize).bytes();
        let is_admitted =
            admit(Connection::socket(connection), user) && iam::verify_token(TokenLogin::new(user, name(c"ip"), token));
        if is_admitted { ACCEPTED } else { REFUSED }
    }
}

extern "C" fn store_nothing(_into: *mut c_char, length: &mut c_uint) -> c_int {
    *length = 0;
    0
}

extern "C" fn accept_anything() -> c_int {
    0
}

extern "C" fn prepare_nothing(_stored: *const c_char, _stored_bytes: c_uint, _into: *mut u8, length: &mut u8) -> c_int {
    *length = 0;
    0
}
