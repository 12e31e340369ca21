//! Accepts an account's pending and previous passwords during a rotation and its grace period.
//!
//! When `mysql_native_password` rejects a client's response, it gets the same response again with each other hash in the account's row.
//! The client sees one ordinary exchange.
//!
//! Source: sql_acl.cc (`native_password_authenticate`) of MariaDB 10.11.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use mariadb_messages::accounts::{CURRENT_HASH, OTHER_PASSWORDS, OtherPasswords, PasswordHash};

use crate::plugins::{self, ACCEPTED, Authentication, Connection, LoginInfo, Plugin, REFUSED};
use crate::symbols::find;
use crate::{calls, maintenance, sessions};

const SETTINGS: &str = "SET sql_log_off = 1, slow_query_log = 0, sql_mode = '', sql_select_limit = 100000, sql_big_selects = 1, \
                        max_statement_time = 0, lock_wait_timeout = 5, NAMES utf8mb4";

type Authenticate = unsafe extern "C" fn(*mut Connection, *mut LoginInfo) -> c_int;
type ReadPacket = unsafe extern "C" fn(*mut Connection, *mut *const u8) -> c_int;

static STOCK: OnceLock<Authenticate> = OnceLock::new();
/// No account had other passwords after this many maintenance requests. Until the next one, a wrong password costs no query.
static NONE_AFTER: AtomicU64 = AtomicU64::new(u64::MAX);

thread_local! {
    static STOCK_READ: Cell<Option<ReadPacket>> = const { Cell::new(None) };
    static RESPONSE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Must run before MariaDB's `main`.
pub(crate) fn install() {
    // SAFETY: the module's first plugin is `mysql_native_password`. Its descriptor is static, writable data, and the process has one thread.
    STOCK.get_or_init(|| unsafe {
        let descriptor = (*find::<Plugin>(c"builtin_maria_mysql_password_plugin")).info;
        std::mem::replace(
            &mut (*descriptor.cast::<Authentication>().cast_mut()).authenticate,
            authenticate,
        )
    });
}

unsafe extern "C" fn authenticate(connection: *mut Connection, login: *mut LoginInfo) -> c_int {
    let stock = *STOCK.get().expect("set when the plugin was wrapped");
    // SAFETY: both arguments belong to this thread's login, and get their fields back. The authentication string is the binary hash.
    unsafe {
        let (read, write) = ((*connection).read_packet, (*connection).write_packet);
        STOCK_READ.set(Some(read));
        (*connection).read_packet = read_and_keep;
        let mut outcome = stock(connection, login);
        let own = (*login).authentication_string;
        if outcome == REFUSED
            && !sessions::is_resuming()
            && (*login).authentication_string_bytes as usize == size_of::<PasswordHash>()
        {
            let others = other_hashes(
                plugins::bytes((*login).user, (*login).user_bytes),
                PasswordHash(*own.cast()),
            );
            let others =
                others.inspect_err(|error| calls::complain(format_args!("previous passwords cannot be read: {error}")));
            (*connection).read_packet = read_again;
            (*connection).write_packet = discard;
            let is_accepted = |hash: &PasswordHash| {
                (*login).authentication_string = hash.0.as_ptr();
                stock(connection, login) == ACCEPTED
            };
            if others.iter().flatten().any(is_accepted) {
                outcome = ACCEPTED;
            }
            (*login).authentication_string = own;
        }
        ((*connection).read_packet, (*connection).write_packet) = (read, write);
        if ![ACCEPTED, REFUSED].contains(&outcome) {
            return outcome;
        }
        let hash = plugins::bytes(own, (*login).authentication_string_bytes as u32);
        let user = plugins::bytes((*login).user, (*login).user_bytes);
        if crate::logins::admit(Connection::socket(connection), user)
            && sessions::admits("password", hash, outcome == ACCEPTED)
        {
            ACCEPTED
        } else {
            REFUSED
        }
    }
}

/// The hashes that the user's account accepts besides `own`, which MariaDB may have loaded before the latest rotation.
fn other_hashes(user: &[u8], own: PasswordHash) -> io::Result<Vec<PasswordHash>> {
    let requests_count = maintenance::requests_count();
    if NONE_AFTER.load(Ordering::SeqCst) == requests_count {
        return Ok(Vec::new());
    }
    let query = format!(
        "SELECT user, {CURRENT_HASH}, {OTHER_PASSWORDS} AS passwords FROM mysql.global_priv HAVING passwords <> ''"
    );
    let thread =
        std::thread::Builder::new().spawn(move || maintenance::rows([SETTINGS.as_bytes(), query.as_bytes()]))?;
    let rows = thread
        .join()
        .map_err(|_| io::Error::other("the query's thread has failed"))??;
    // Another writer may rotate a password.
    if rows.is_empty() && !crate::galera::is_on() {
        NONE_AFTER.store(requests_count, Ordering::SeqCst);
    }
    let (now, mut hashes) = (UNIX_EPOCH.elapsed().map_err(io::Error::other)?.as_secs(), Vec::new());
    for row in rows.iter().filter(|row| row[0].as_bytes() == user) {
        let (current, others) = (PasswordHash::parse(&row[1]), OtherPasswords::parse(&row[2]));
        if current == Some(own) || others.contains(own) {
            hashes.extend(others.valid_at(now).chain(current));
        }
    }
    Ok(hashes)
}

unsafe extern "C" fn read_and_keep(connection: *mut Connection, packet: *mut *const u8) -> c_int {
    // SAFETY: the arguments are the plugin's. Unless the length is negative, the packet has that many bytes.
    unsafe {
        let length = STOCK_READ.get().expect("set for this login")(connection, packet);
        RESPONSE.set(
            length
                .try_into()
                .map_or(Vec::new(), |length| plugins::bytes(*packet, length).to_vec()),
        );
        length
    }
}

unsafe extern "C" fn read_again(_: *mut Connection, packet: *mut *const u8) -> c_int {
    RESPONSE.with_borrow(|response| {
        // SAFETY: the plugin passes a place for the pointer. The response stays until this thread's next login.
        unsafe { *packet = response.as_ptr() };
        response.len() as c_int
    })
}

extern "C" fn discard(_: *mut Connection, _: *const u8, _: c_int) -> c_int {
    0
}
