//! The XID of a transaction that the library prepares by itself, and that is as good as committed once it is prepared.
//!
//! Apart from its format ID it is one of the server's internal XIDs. So a release that does not know it still commits it, when it repairs
//! a start without a coordinator.
//!
//! Source: handler.h (`xid_t`), sql_class.h (`THD::get_xid`) of MariaDB 10.11.

use std::ffi::c_long;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::symbols::try_function;
use crate::thd::{self, Session};

/// The letters `BORE`.
const FORMAT_ID: c_long = 0x424f_5245;
/// `MYSQL_XID_PREFIX`, and a server ID of zero.
const PREFIX: &[u8; 12] = b"MySQLXid\0\0\0\0";
/// The length of the prefix and a number.
const GLOBAL_ID_BYTES: usize = PREFIX.len() + size_of::<u64>();

/// `xid_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct Xid {
    format_id: c_long,
    lengths: [c_long; 2],
    data: [u8; 128],
}

impl Xid {
    fn with_number(number: u64) -> Xid {
        let mut data = [0; 128];
        data[..PREFIX.len()].copy_from_slice(PREFIX);
        data[PREFIX.len()..GLOBAL_ID_BYTES].copy_from_slice(&number.to_ne_bytes());
        Xid {
            format_id: FORMAT_ID,
            lengths: [GLOBAL_ID_BYTES as c_long, 0],
            data,
        }
    }

    pub(super) fn is_own(&self) -> bool {
        let own = Xid::with_number(0);
        self.format_id == own.format_id && self.lengths == own.lengths && self.data.starts_with(PREFIX)
    }
}

/// The index of the word at which a session has Galera's XID, which takes precedence over all others.
#[derive(Clone, Copy)]
pub(super) struct XidField(usize);

impl XidField {
    pub(super) fn find() -> io::Result<XidField> {
        // SAFETY: the symbol has this type in plugin.h. It copies that field unless it is null, and reads nothing else.
        let field = unsafe {
            let get: unsafe extern "C" fn(Session, &mut Xid) = try_function(c"thd_get_xid")?;
            thd::probe(|session| {
                let mut xid = Xid::with_number(0);
                get(session, &mut xid);
                xid.format_id.cast_unsigned()
            })
        };
        (field.map(XidField)).ok_or_else(|| io::Error::other("a session's XID was not found"))
    }

    /// Runs `body`, during which the session has a new XID of the library's.
    ///
    /// # Safety
    /// The session must be this thread's.
    pub(super) unsafe fn with_own_xid<R>(self, session: Session, body: impl FnOnce() -> R) -> R {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        // SAFETY: see above. Only Galera uses the field otherwise.
        unsafe {
            let field = session.cast::<u64>().add(self.0).cast::<Xid>();
            let before = field.replace(Xid::with_number(COUNT.fetch_add(1, Ordering::Relaxed) + 1));
            let result = body();
            field.write(before);
            result
        }
    }
}
