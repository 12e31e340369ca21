//! Two clients are let in by a line of their own in the place of `pg_hba.conf`: the log shipper, and a client that has lost its backend.
//!
//! Each asks for a protocol option that PostgreSQL does not know. The answer to that leaves a new process before it looks for a line
//! that fits its client. Only then does this process find out who the client is: the kernel says that it is the instance process, or
//! the endpoint says that it has brought the client back. Nobody else's rules are touched.
//!
//! Source: postmaster.c (`ProcessStartupPacket`, `BackendRun`), hba.c (`load_hba`) of PostgreSQL 15.

use std::ffi::{CString, c_char, c_int};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::binding::{pg_guard, pg_guard_ffi_boundary, pg_sys};
use crate::configuration::{reserved_name, settings};
use crate::server::errors;
use crate::session::handover;
use crate::session::send_guard::{METHODS, Methods};

/// The kind of the message that answers an unknown protocol option (`NegotiateProtocolVersion`).
const UNKNOWN_OPTION: c_char = b'v' as c_char;
const SHIPPER_RULE: &[u8] = b"local replication,all all trust\n";
const RETURNING_RULE: &[u8] = b"host all all all trust\n";

unsafe extern "C-unwind" {
    fn load_hba() -> bool;
}

/// PostgreSQL's own way to its client.
static mut STOCK: *const Methods = std::ptr::null();
static IS_SHIPPER: AtomicBool = AtomicBool::new(false);

/// In the postmaster, for every process that will have a client. Does nothing without `borealis.instance_pid`.
pub fn install() {
    if settings::instance_pid().is_none() {
        return;
    }
    // SAFETY: plain variables, and this is the postmaster with its one thread; both tables live as long as the process.
    unsafe {
        STOCK = METHODS;
        let watching = Box::leak(Box::new(*STOCK));
        watching.putmessage = first_message;
        METHODS = watching;
    }
}

/// Whether this process's client is the log shipper.
pub fn is_shipper() -> bool {
    IS_SHIPPER.load(Ordering::Relaxed)
}

/// Sends the first message to a client.
#[pg_guard]
unsafe extern "C-unwind" fn first_message(kind: c_char, content: *const c_char, bytes: usize) -> c_int {
    // SAFETY: set in `install`.
    let stock = unsafe {
        METHODS = STOCK;
        (*STOCK).putmessage
    };
    if kind == UNKNOWN_OPTION && reserved_name::is_instance_process() {
        IS_SHIPPER.store(has_read(SHIPPER_RULE), Ordering::Relaxed);
    } else if kind == UNKNOWN_OPTION && handover::ask_whether_returning() && has_read(RETURNING_RULE) {
        // The option is the endpoint's.
        return 0;
    }
    // SAFETY: PostgreSQL's own function, with what we were given.
    unsafe { pg_guard_ffi_boundary(|| stock(kind, content, bytes)) }
}

fn has_read(rule: &[u8]) -> bool {
    let complain = |error: &io::Error| errors::warn(format!("cannot load the built-in pg_hba.conf rule: {error}"));
    read(rule).inspect_err(complain).is_ok()
}

/// Has PostgreSQL read our line, in this process only.
fn read(rule: &[u8]) -> io::Result<()> {
    let mut file = File::from(memfd_create("pg_hba.conf", MemfdFlags::CLOEXEC)?);
    file.write_all(rule)?;
    let path = CString::new(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    // SAFETY: the variable of the setting `hba_file`, which is put back before anybody else looks at it. PostgreSQL reads the file
    // here just as in the postmaster, whose memory for it this process has until its client is let in.
    let is_read = unsafe {
        let of_the_people = pg_sys::HbaFileName;
        pg_sys::HbaFileName = path.as_ptr().cast_mut();
        let is_read = pg_guard_ffi_boundary(|| load_hba());
        pg_sys::HbaFileName = of_the_people;
        is_read
    };
    if is_read {
        Ok(())
    } else {
        Err(io::Error::other("PostgreSQL rejected it"))
    }
}

/// Restores PostgreSQL's output methods after the authentication. Most clients get no message before that.
pub fn stop_watching() {
    // SAFETY: plain variables of this process. `STOCK` is null if `install` has changed nothing.
    unsafe {
        if !STOCK.is_null() {
            METHODS = STOCK;
        }
    }
}
