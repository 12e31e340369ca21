//! The memory that all scans of a server hold in this process: contexts, incomplete commands, and replies that wait.

use std::cell::Cell;
use std::rc::Rc;

use crate::config::SCAN_MEMORY_BYTES_MAX;

/// The account of all scans.
#[derive(Clone, Default)]
pub(super) struct Memory(Rc<Cell<usize>>);

/// Bytes that count against the limit until this is dropped.
pub(super) struct Reservation {
    memory: Memory,
    bytes: usize,
}

impl Memory {
    pub(super) fn reserve(&self, bytes: usize) -> Option<Reservation> {
        (self.0.get() + bytes <= SCAN_MEMORY_BYTES_MAX).then(|| {
            self.0.set(self.0.get() + bytes);
            Reservation {
                memory: self.clone(),
                bytes,
            }
        })
    }

    pub(super) fn is_scarce(&self) -> bool {
        SCAN_MEMORY_BYTES_MAX / 2 < self.0.get()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.memory.0.set(self.memory.0.get() - self.bytes);
    }
}
