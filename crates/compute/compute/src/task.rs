//! A task that ends with its owner.

use tokio::task::JoinHandle;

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
