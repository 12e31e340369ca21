//! Locks on the proxy's tables.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// No table is ever half changed, so a panic beside one spoils nothing.
pub(crate) fn locked<T>(table: &Mutex<T>) -> MutexGuard<'_, T> {
    table.lock().unwrap_or_else(PoisonError::into_inner)
}
