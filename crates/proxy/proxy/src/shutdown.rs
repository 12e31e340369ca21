//! The graceful stop of a proxy whose cluster spans hosts or is being upgraded.
//!
//! A client that is attached to a local backend stays there. A client of another host returns to its endpoint's proxy. Every other
//! session goes to the [keeper](crate::keeper), from which the next proxy collects it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

/// How long the transaction of a forwarded client may go on. Afterwards the session continues from its checkpoint.
pub(crate) const TRANSACTION_GRACE: Duration = Duration::from_secs(2);
/// The agent kills a proxy after five seconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
const DRAIN_PAUSE: Duration = Duration::from_millis(5);
/// Connections to the keeper at once, which its backlog must hold.
const DEPOSITS_MAX: usize = 64;

/// See the module.
pub(crate) struct Shutdown {
    /// The name under which the keeper has this proxy's clients.
    pub(crate) cluster: String,
    pub(crate) deposits: Semaphore,
    has_begun: watch::Sender<bool>,
    /// Each client holds a reference,
    open: Arc<()>,
    /// and one to this while it would outlive the proxy.
    safe: Arc<()>,
}

impl Shutdown {
    pub(crate) fn new(cluster: String) -> Arc<Shutdown> {
        Arc::new(Shutdown {
            cluster,
            deposits: Semaphore::new(DEPOSITS_MAX),
            has_begun: watch::Sender::new(false),
            open: Arc::new(()),
            safe: Arc::new(()),
        })
    }

    /// The proxy waits for a client until the result is dropped,
    pub(crate) fn count_open(&self) -> Arc<()> {
        self.open.clone()
    }

    /// except while the client holds this result, too.
    pub(crate) fn count_safe(&self) -> Arc<()> {
        self.safe.clone()
    }

    pub(crate) async fn begun(&self) {
        drop(self.has_begun.subscribe().wait_for(|has_begun| *has_begun).await);
    }

    /// Returns when no client depends on this process any more, or the time is up.
    pub(crate) async fn drain(&self) {
        self.has_begun.send_replace(true);
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        loop {
            sleep(DRAIN_PAUSE).await;
            match Arc::strong_count(&self.open).saturating_sub(Arc::strong_count(&self.safe)) {
                0 => return,
                clients_count if deadline <= Instant::now() => {
                    return tracing::warn!(clients_count, "proxy.stop: some clients could not be handed on");
                }
                _ => {}
            }
        }
    }
}
