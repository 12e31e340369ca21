//! A thread that repeats a step at a fixed rate.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

/// It ends at the first error of its step, or when it is stopped or dropped.
pub struct Worker {
    name: &'static str,
    /// Dropping the sender stops the thread.
    running: Option<(Sender<()>, JoinHandle<Result<()>>)>,
}

impl Worker {
    /// Starts a step in each period. Steps that a slow one has displaced are skipped.
    pub fn spawn(
        name: &'static str,
        period: Duration,
        mut step: impl FnMut() -> Result<()> + Send + 'static,
    ) -> Worker {
        let (stop, stopped) = channel();
        let thread = std::thread::spawn(move || {
            loop {
                let started = Instant::now();
                step()?;
                if stopped.recv_timeout(period.saturating_sub(started.elapsed())) != Err(RecvTimeoutError::Timeout) {
                    return Ok(());
                }
            }
        });
        Worker {
            name,
            running: Some((stop, thread)),
        }
    }

    pub fn has_ended(&self) -> bool {
        self.running.as_ref().is_none_or(|(_, thread)| thread.is_finished())
    }

    /// Returns the error that has ended it, if any.
    pub fn check(&mut self) -> Result<()> {
        if self.has_ended() { self.stop() } else { Ok(()) }
    }

    /// Waits for the current step.
    pub fn stop(&mut self) -> Result<()> {
        let Some((stop, thread)) = self.running.take() else {
            return Ok(());
        };
        drop(stop);
        let outcome = thread
            .join()
            .unwrap_or_else(|_| Err(anyhow!("its thread has panicked")));
        outcome.context(self.name)
    }
}
