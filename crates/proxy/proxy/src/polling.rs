//! The rate of the proxy's periodic tasks, which is low while the cluster is paused or steady.
//!
//! A resume does not depend on these tasks. A change of the cluster, or a client that asks for the writer, restores the usual rate.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// How long the usual rate lasts at least, so that the effects of a change are noticed as well.
const FAST_FOR: Duration = Duration::from_secs(2);
/// How often a steady cluster is polled, in case a change is neither signalled nor met by a client.
const STEADY_INTERVAL: Duration = Duration::from_millis(500);

/// The rate that all periodic tasks of one proxy share.
#[derive(Clone, Debug, Default)]
pub struct Polling(watch::Sender<Rate>);

/// How likely the cluster is to change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Activity {
    /// Every task runs at its usual interval.
    #[default]
    Changing,
    /// All instances are as they should be, and the agent signals the next change.
    Steady,
    /// The cluster is paused, and every task runs at this interval.
    Paused(Duration),
}

#[derive(Debug, Default)]
struct Rate {
    activity: Activity,
    sped_up_at: Option<Instant>,
}

impl Polling {
    /// Sets the rate, unless the usual one was asked for a moment ago.
    pub fn set_activity(&self, activity: Activity) {
        self.0.send_if_modified(|rate| {
            rate.sped_up_at.is_none_or(|at| FAST_FOR <= at.elapsed())
                && std::mem::replace(&mut rate.activity, activity) != activity
        });
    }

    /// Ends the long intervals that are under way, and keeps the usual rate for a while.
    pub fn speed_up(&self) {
        self.0.send_if_modified(|rate| {
            rate.sped_up_at = Some(Instant::now());
            std::mem::take(&mut rate.activity) != Activity::Changing
        });
    }

    /// Waits until a poll of the cluster with this usual interval is due again.
    pub async fn wait(&self, usual: Duration) {
        self.sleep(usual, usual.max(STEADY_INTERVAL)).await;
    }

    /// The same for a task that serves clients, which only a pause slows down.
    pub(crate) async fn tick(&self, usual: Duration) {
        self.sleep(usual, usual).await;
    }

    async fn sleep(&self, usual: Duration, while_steady: Duration) {
        let mut rate = self.0.subscribe();
        let interval = match rate.borrow_and_update().activity {
            Activity::Changing => usual,
            Activity::Steady => while_steady,
            Activity::Paused(interval) => interval,
        };
        tokio::select! {
            () = tokio::time::sleep(interval) => {}
            _ = rate.changed(), if interval != usual => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_signal_ends_the_long_interval_of_a_steady_cluster() {
        let polling = Polling::default();
        polling.set_activity(Activity::Steady);
        let signal = async {
            tokio::task::yield_now().await;
            polling.speed_up();
        };
        tokio::join!(polling.sleep(Duration::from_secs(3600), Duration::MAX), signal);
        assert_eq!(polling.0.borrow().activity, Activity::Changing);
    }
}
