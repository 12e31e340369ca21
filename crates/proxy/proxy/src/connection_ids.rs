//! Chooses the connection IDs of MariaDB's clients, so that `KILL` with an ID from one server finds no other client on another.
//!
//! Each host has its own range, and the servers' own IDs are in the first one. All stay below 2^31, because some drivers read a signed number.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Mutex;

use crate::lock::locked;

const RANGE_IDS: u32 = 1 << 25;
const HOST_RANGES: u32 = 63;
/// The file is written once for this many IDs.
const BLOCK_IDS: u32 = 1 << 10;

/// See the module.
#[derive(Debug, Default)]
pub struct ConnectionIds {
    /// It has the count from which the next proxy continues.
    file: PathBuf,
    range: u32,
    count: Mutex<Option<u32>>,
}

pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(())
}

impl ConnectionIds {
    /// For the host with this number, which starts at 1.
    pub fn new(file: PathBuf, host_number: u32) -> ConnectionIds {
        ConnectionIds {
            file,
            range: 1 + host_number.saturating_sub(1) % HOST_RANGES,
            count: Mutex::default(),
        }
    }

    pub(crate) fn next(&self) -> u32 {
        let mut known = locked(&self.count);
        let count =
            known.unwrap_or_else(|| self.stored().unwrap_or(random() as u32) / BLOCK_IDS * BLOCK_IDS) % RANGE_IDS;
        if count.is_multiple_of(BLOCK_IDS)
            && let Err(error) = self.store(count + BLOCK_IDS)
        {
            tracing::warn!(%error, file = %self.file.display(), "proxy.remember: the next proxy may repeat connection IDs");
        }
        *known = Some(count + 1);
        self.range * RANGE_IDS + count
    }

    fn stored(&self) -> Option<u32> {
        Some(u32::from_le_bytes(std::fs::read(&self.file).ok()?.try_into().ok()?))
    }

    /// A write in place also succeeds on a full disk.
    fn store(&self, count: u32) -> io::Result<()> {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&self.file)?
            .write_all_at(&count.to_le_bytes(), 0)
    }
}
