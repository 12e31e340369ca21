//! The rate of the proxy's periodic tasks, which is low while the cluster is paused.
//!
//! A resume does not depend on these tasks. A change of the cluster, or a client that asks for the writer, restores the usual rate.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// How long the usual rate lasts at least, so that the effects of a change are noticed as well.
const FAST_FOR: Duration = Duration::from_secs(2);

/// The rate that all periodic tasks of one proxy share.
#[derive(Clone, Debug, Default)]
pub struct Polling(watch::Sender<Rate>);

#[derive(Debug, Default)]
struct Rate {
    slow_interval: Option<Duration>,
    sped_up_at: Option<Instant>,
}

impl Polling {
    /// Sets the interval that replaces the usual ones, or removes it.
    pub fn set_slow_interval(&self, interval: Option<Duration>) {
        self.0.send_if_modified(|rate| {
            let interval = interval.filter(|_| rate.sped_up_at.is_none_or(|at| FAST_FOR <= at.elapsed()));
            std::mem::replace(&mut rate.slow_interval, interval) != interval
        });
    }

    /// Ends the long intervals that are under way, and keeps the usual rate for a while.
    pub fn speed_up(&self) {
        self.0.send_if_modified(|rate| {
            rate.sped_up_at = Some(Instant::now());
            rate.slow_interval.take().is_some()
        });
    }

    /// Waits until a task with this usual interval is due again.
    pub async fn wait(&self, usual: Duration) {
        let mut rate = self.0.subscribe();
        let slow_interval = rate.borrow_and_update().slow_interval;
        tokio::select! {
            () = tokio::time::sleep(slow_interval.unwrap_or(usual)) => {}
            _ = rate.changed(), if slow_interval.is_some() => {}
        }
    }
}
