//! InnoDB's `handlerton`, the table of the functions by which the server commits its transactions.
//!
//! In MariaDB 10.11 each of them takes the table as its first argument. In 11.8 none does, and they have other places.
//!
//! Source: handler.h (`handlerton`, `transaction_participant`) of both series.

use std::ffi::{c_int, c_uint, c_void};
use std::io;
use std::mem::transmute;

use super::xid::Xid;
use crate::series::{self, Series};
use crate::thd::Session;

/// `DB_TYPE_INNODB`.
const INNODB_TYPE: c_int = 12;

/// The indexes of the words of a `handlerton`.
struct Layout {
    kind: usize,
    commit: usize,
    commit_ordered: usize,
    prepare: usize,
    prepare_ordered: usize,
    recover: usize,
    commit_by_xid: usize,
}

const V10_11: Layout = Layout {
    kind: 0,
    commit: 8,
    commit_ordered: 9,
    prepare: 11,
    prepare_ordered: 12,
    recover: 13,
    commit_by_xid: 14,
};
const V11_8: Layout = Layout {
    kind: 20,
    commit: 7,
    commit_ordered: 16,
    prepare: 9,
    prepare_ordered: 17,
    recover: 10,
    commit_by_xid: 11,
};
/// Both layouts lie within so many words.
const WORDS: usize = 21;

/// A replacement for a function with two arguments besides the table.
pub(super) trait Hook<A, B> {
    /// # Safety
    /// The arguments must be MariaDB's.
    unsafe fn run(first: A, second: B) -> c_int;
}

/// The table, and its functions as InnoDB has filled them in.
pub(super) struct Handlerton {
    address: usize,
    stock: [usize; WORDS],
    layout: &'static Layout,
}

impl Handlerton {
    /// # Safety
    /// `table` must be that of an engine that has started.
    pub(super) unsafe fn of_innodb(table: *mut c_void) -> io::Result<Handlerton> {
        // SAFETY: see above.
        let (stock, layout) = (
            unsafe { table.cast::<[usize; WORDS]>().read() },
            series::choose(&V10_11, &V11_8),
        );
        if stock[layout.kind] as c_int != INNODB_TYPE || stock[layout.prepare_ordered] != 0 {
            return Err(io::Error::other("InnoDB has an unknown interface"));
        }
        Ok(Handlerton {
            address: table.expose_provenance(),
            stock,
            layout,
        })
    }

    /// The server identifies the engine by it.
    pub(super) fn address(&self) -> usize {
        self.address
    }

    /// # Safety
    /// The server must have no sessions yet.
    pub(super) unsafe fn replace_recover<H: Hook<*mut Xid, c_uint>>(&self) {
        // SAFETY: see above.
        unsafe { self.replace::<_, _, H>(self.layout.recover) }
    }

    /// # Safety
    /// The server must have no sessions yet.
    pub(super) unsafe fn replace_prepare_and_commit<P: Hook<Session, bool>, C: Hook<Session, bool>>(&self) {
        // SAFETY: see above.
        unsafe {
            self.replace::<_, _, P>(self.layout.prepare);
            self.replace::<_, _, C>(self.layout.commit);
        }
    }

    /// # Safety
    /// The session must be this thread's, and be committing. The same holds for the next two methods.
    pub(super) unsafe fn prepare(&self, session: Session, is_whole: bool) -> c_int {
        // SAFETY: see above.
        unsafe { self.call(self.layout.prepare, session, is_whole) }
    }

    pub(super) unsafe fn commit_ordered(&self, session: Session, is_whole: bool) {
        // SAFETY: see above.
        unsafe { self.call(self.layout.commit_ordered, session, is_whole) }
    }

    pub(super) unsafe fn commit(&self, session: Session, is_whole: bool) -> c_int {
        // SAFETY: see above.
        unsafe { self.call(self.layout.commit, session, is_whole) }
    }

    /// Lists prepared transactions, and returns their number.
    ///
    /// # Safety
    /// The list must have room for so many.
    pub(super) unsafe fn recover(&self, list: *mut Xid, room: c_uint) -> c_int {
        // SAFETY: see above.
        unsafe { self.call(self.layout.recover, list, room) }
    }

    /// # Safety
    /// The XID must be valid.
    pub(super) unsafe fn commit_by_xid(&self, xid: *mut Xid) -> c_int {
        let function = self.stock[self.layout.commit_by_xid];
        // SAFETY: the function has these types.
        unsafe {
            match series::current() {
                Series::V10_11 => {
                    transmute::<usize, unsafe extern "C" fn(usize, *mut Xid) -> c_int>(function)(self.address, xid)
                }
                Series::V11_8 => transmute::<usize, unsafe extern "C" fn(*mut Xid) -> c_int>(function)(xid),
            }
        }
    }

    /// # Safety
    /// The function in this word must have these arguments besides the table, and this result.
    unsafe fn call<A, B, R>(&self, word: usize, first: A, second: B) -> R {
        let function = self.stock[word];
        // SAFETY: see above.
        unsafe {
            match series::current() {
                Series::V10_11 => {
                    transmute::<usize, unsafe extern "C" fn(usize, A, B) -> R>(function)(self.address, first, second)
                }
                Series::V11_8 => transmute::<usize, unsafe extern "C" fn(A, B) -> R>(function)(first, second),
            }
        }
    }

    /// # Safety
    /// As for [`Handlerton::call`], and no other thread may use the table.
    unsafe fn replace<A, B, H: Hook<A, B>>(&self, word: usize) {
        unsafe extern "C" fn with_table<A, B, H: Hook<A, B>>(_table: usize, first: A, second: B) -> c_int {
            // SAFETY: the arguments are MariaDB's.
            unsafe { H::run(first, second) }
        }
        unsafe extern "C" fn without_table<A, B, H: Hook<A, B>>(first: A, second: B) -> c_int {
            // SAFETY: the arguments are MariaDB's.
            unsafe { H::run(first, second) }
        }
        let ours = series::choose(with_table::<A, B, H> as *const (), without_table::<A, B, H> as _);
        // SAFETY: see above.
        unsafe {
            std::ptr::with_exposed_provenance_mut::<*const ()>(self.address)
                .add(word)
                .write(ours)
        }
    }
}
