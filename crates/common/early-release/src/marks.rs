//! What all sessions of a server know about its early commits.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use crate::Tables;
use crate::config::TABLE_CLASSES_COUNT;

/// The log positions of the latest early commits. Zeros are a valid instance, so it can lie in shared memory.
#[repr(C)]
pub struct Marks {
    latest: AtomicU64,
    suspensions_count: AtomicU64,
    of_classes: [AtomicU64; TABLE_CLASSES_COUNT],
}

impl Default for Marks {
    fn default() -> Marks {
        Marks::new()
    }
}

impl Marks {
    /// The marks of a server that has had no early commit.
    pub const fn new() -> Marks {
        Marks {
            latest: AtomicU64::new(0),
            suspensions_count: AtomicU64::new(0),
            of_classes: [const { AtomicU64::new(0) }; TABLE_CLASSES_COUNT],
        }
    }

    /// Marks the tables that a commit has written, and returns whether it may become visible. Its log ends at `position`, and must be
    /// on its way to the storage nodes.
    pub fn try_release(&self, written: &Tables, position: u64) -> bool {
        // A mark that is not needed would make others wait.
        if self.suspensions_count.load(SeqCst) != 0 {
            return false;
        }
        for class in written.classes() {
            self.of_classes[class].fetch_max(position, SeqCst);
        }
        self.latest.fetch_max(position, SeqCst);
        self.suspensions_count.load(SeqCst) == 0
    }

    /// A position that covers every early commit that is visible by now. It is zero if the server has had none.
    #[inline]
    pub fn latest(&self) -> u64 {
        self.latest.load(SeqCst)
    }

    /// The same for the commits that have written one of these tables.
    pub(crate) fn latest_of(&self, tables: &Tables) -> u64 {
        let marks = tables.classes().map(|class| self.of_classes[class].load(SeqCst));
        marks.max().unwrap_or(0)
    }

    pub(crate) fn suspend(&self) {
        self.suspensions_count.fetch_add(1, SeqCst);
    }

    pub(crate) fn resume(&self) {
        self.suspensions_count.fetch_sub(1, SeqCst);
    }
}
