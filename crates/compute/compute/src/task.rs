//! A task that ends with its owner.

use std::pin::Pin;

use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, LocalSet};

/// Dropping it aborts the task.
pub struct Task(JoinHandle<()>);

impl Task {
    /// Runs `work` on this thread.
    pub fn spawn(work: impl Future<Output = ()> + 'static) -> Task {
        Task(tokio::task::spawn_local(work))
    }

    /// Whether the work has ended.
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs the tasks of `local` until `main` has ended.
///
/// Every wake-up passes through the scheduler's loop, which is generic. This signature has it compiled in this crate, with full
/// optimization, and not in the caller's.
#[inline(never)]
pub fn run_until(runtime: &Runtime, local: &LocalSet, main: Pin<&mut dyn Future<Output = ()>>) {
    local.block_on(runtime, main);
}
