//! Runs blocking calls beside the agent's only thread.

use anyhow::Result;

/// Runs `work` on a thread for which the agent's exit does not wait.
pub(crate) async fn run<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(work()).is_ok());
    result.await?
}
