//! PostgreSQL's replication slots in shared memory.
//!
//! Source: slot.c (`InvalidatePossiblyObsoleteSlot`) of PostgreSQL 15.

use std::sync::atomic::{AtomicU8, Ordering};

use pg_slots::{STATE_BYTES, State};

use crate::binding::pg_sys::{self, ReplicationSlot};
use crate::server::process;

/// The number of `ReplicationSlotControlLock` (lwlocknames.h).
const CONTROL_LOCK: usize = 37;
const _: () = assert!(size_of::<pg_sys::ReplicationSlotPersistentData>() == STATE_BYTES);

/// A slot that stays in use while this exists.
pub struct Entry(*mut ReplicationSlot);

/// Visits each slot. None appears or disappears meanwhile.
pub fn for_each(mut visit: impl FnMut(&Entry)) {
    // SAFETY: the array has this many slots, and the lock protects `in_use`. PostgreSQL releases the lock after an error.
    unsafe {
        let lock = &raw mut (*pg_sys::MainLWLockArray.add(CONTROL_LOCK)).lock;
        pg_sys::LWLockAcquire(lock, pg_sys::LWLockMode::LW_SHARED);
        for index in 0..pg_sys::max_replication_slots as usize {
            let slot = pg_sys::ReplicationSlotCtl.cast::<ReplicationSlot>().add(index);
            if (*slot).in_use {
                visit(&Entry(slot));
            }
        }
        pg_sys::LWLockRelease(lock);
    }
}

/// The logical slot that this process has acquired.
pub fn acquired() -> Option<State> {
    // SAFETY: a plain variable of this process.
    let slot = unsafe { pg_sys::MyReplicationSlot };
    (!slot.is_null()).then(|| Entry(slot).state()).filter(State::is_logical)
}

impl Entry {
    /// A consistent copy.
    pub fn state(&self) -> State {
        self.locked(|state, _| State(*state))
    }

    /// The process that is using it.
    pub fn user(&self) -> Option<libc::pid_t> {
        Some(self.locked(|_, user| *user)).filter(|user| *user != 0)
    }

    /// Invalidates it unless it is in use, and returns whether it did. `announce` runs while the slot still protects its row versions.
    pub fn try_invalidate(&self, announce: impl FnOnce()) -> bool {
        if self
            .locked(|_, user| (*user == 0).then(|| *user = process::pid()))
            .is_none()
        {
            return false;
        }
        announce();
        let mut invalid = self.state();
        invalid.invalidate();
        self.locked(|state, user| (*state, *user) = (invalid.0, 0));
        // SAFETY: the slot is in use, and this process holds no spinlock.
        unsafe { pg_sys::ConditionVariableBroadcast(&raw mut (*self.0).active_cv) };
        true
    }

    fn locked<R>(&self, body: impl FnOnce(&mut [u8; STATE_BYTES], &mut libc::pid_t) -> R) -> R {
        // SAFETY: on x86-64 a spinlock is a byte that is set while it is held (s_lock.h). It protects both fields, and PostgreSQL has
        // zeroed the padding of the first.
        unsafe {
            let lock = AtomicU8::from_ptr(&raw mut (*self.0).mutex);
            while lock.swap(1, Ordering::Acquire) != 0 {
                std::thread::yield_now();
            }
            let state = (&raw mut (*self.0).data).cast();
            let result = body(&mut *state, &mut (*self.0).active_pid);
            lock.store(0, Ordering::Release);
            result
        }
    }
}
