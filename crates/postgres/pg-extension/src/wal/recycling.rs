//! WAL files are reused as soon as the volume has them, or a reader has replayed them, without waiting for a checkpoint.
//!
//! No server recovers from its local WAL. A few files in rotation stay in the kernel's cache, and are overwritten many times before it
//! writes them to the disk. When PostgreSQL creates a file under a temporary name, the oldest unneeded one takes that name, and
//! PostgreSQL installs it under its own lock.
//!
//! Invariant: a file stays while a slot, `wal_keep_size` or a prepared transaction may need it. A logical slot reads its older WAL
//! from the volume (`replication/stored_wal.rs`).
//!
//! Source: xlog.c (`XLogFileInitInternal`, `KeepLogSeg`), twophase.c (`XlogReadTwoPhaseData`) of PostgreSQL 15.

use std::ffi::c_int;
use std::fs;
use std::io::{self, ErrorKind};

use pg_slots::config::LOCAL_WAL_BYTES_MAX;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::binding;
use crate::binding::pg_sys::WaitEventIO::WAIT_EVENT_WAL_INIT_WRITE;
use crate::binding::pg_sys::{self, ReplicationSlot};
use crate::server::{log_position, process, wait_events};
use crate::wal::channel;

unsafe extern "C" {
    #[link_name = "max_prepared_xacts"]
    static PREPARED_TRANSACTIONS_MAX: c_int;
}

fn is_enabled() -> bool {
    // PostgreSQL reads a prepared transaction back from the WAL until a checkpoint has saved it.
    // SAFETY: the setting is fixed before libraries are loaded.
    channel::get().is_some() && unsafe { PREPARED_TRANSACTIONS_MAX } == 0
}

/// Follows each `pwrite` of the server. With `wal_init_zero = off`, it creates a WAL file by writing only the last byte.
#[inline]
pub fn after_write(written: isize, offset: libc::off_t) {
    if written == 1
        && wait_events::current() == WAIT_EVENT_WAL_INIT_WRITE
        && is_enabled()
        && let Err(error) = reuse_oldest(offset.cast_unsigned() + 1)
        // A checkpoint may have taken the file first, and not every file system can exchange names.
        && !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput)
    {
        binding::log!("borealis: cannot reuse a WAL file: {error}");
    }
}

/// After a failure at any step, the temporary name still has a file of the right size.
fn reuse_oldest(file_bytes: u64) -> io::Result<()> {
    let first_needed = needed_from(file_bytes) / file_bytes;
    let entries = fs::read_dir("pg_wal")?.collect::<io::Result<Vec<_>>>()?;
    let oldest = entries
        .iter()
        .filter_map(|entry| Some((file_number(entry.file_name().to_str()?, file_bytes)?, entry)))
        .min_by_key(|(number, _)| *number);
    match oldest {
        Some((number, entry)) if number < first_needed && entry.metadata()?.len() == file_bytes => {
            // ext4 would write the file to the disk if it simply replaced the other.
            let temporary = format!("pg_wal/xlogtemp.{}", process::pid());
            renameat_with(CWD, entry.path(), CWD, temporary, RenameFlags::EXCHANGE)?;
            fs::remove_file(entry.path())
        }
        _ => Ok(()),
    }
}

/// The lowest position that may be read again. At least one file's worth stays, because a promotion reads the last record again.
fn needed_from(file_bytes: u64) -> u64 {
    // SAFETY: plain settings, and an array of that many slots in shared memory. The fields are aligned words, so a read without the
    // lock gives an older value at worst.
    unsafe {
        let kept_bytes = file_bytes.max(u64::from(pg_sys::wal_keep_size_mb.cast_unsigned()) << 20);
        let durable = log_position::durable().raw();
        let slots = pg_sys::ReplicationSlotCtl.cast::<ReplicationSlot>();
        (0..pg_sys::max_replication_slots as usize)
            .map(|index| slots.add(index))
            .filter(|&slot| (&raw const (*slot).in_use).read_volatile())
            .filter_map(|slot| match (&raw const (*slot).data.restart_lsn).read_volatile() {
                0 => None,
                restart if (&raw const (*slot).data.database).read_volatile() == pg_sys::InvalidOid => Some(restart),
                restart => Some(restart.max(durable.saturating_sub(LOCAL_WAL_BYTES_MAX))),
            })
            .fold(durable.saturating_sub(kept_bytes), u64::min)
    }
}

/// A name has eight hexadecimal digits each for the timeline, the upper half of the LSN, and the file within that.
pub fn file_number(name: &str, file_bytes: u64) -> Option<u64> {
    let digits = name.get(8..).filter(|digits| digits.len() == 16)?;
    let place = u64::from_str_radix(digits, 16).ok()?;
    Some((place >> 32) * ((1 << 32) / file_bytes) + u64::from(place as u32))
}
