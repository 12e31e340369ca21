//! Endpoints beside the cluster's, which spread new connections over some of the instances.

use std::sync::atomic::{AtomicUsize, Ordering};

use metadata_store::message::Instance;
use tokio::sync::watch;

/// One such endpoint, as things are just now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members {
    /// Where its clients connect.
    pub listen: String,
    /// The instances that take its clients.
    pub available: Vec<Instance>,
}

/// Whose turn it is.
pub(crate) struct Spread {
    listen: String,
    all: watch::Receiver<Vec<Members>>,
    time_slice: AtomicUsize,
}

impl Spread {
    pub(crate) fn new(listen: String, all: watch::Receiver<Vec<Members>>) -> Spread {
        Spread {
            listen,
            all,
            time_slice: AtomicUsize::new(0),
        }
    }

    pub(crate) fn available(&self) -> Vec<Instance> {
        let all = self.all.borrow();
        let own = all.iter().find(|members| members.listen == self.listen);
        own.map_or_else(Vec::new, |members| members.available.clone())
    }

    /// One after the other.
    pub(crate) fn next(&self) -> Option<Instance> {
        let mut available = self.available();
        let time_slice = self
            .time_slice
            .fetch_add(1, Ordering::Relaxed)
            .checked_rem(available.len())?;
        Some(available.swap_remove(time_slice))
    }

    /// Returns once an instance takes no new clients any more.
    pub(crate) async fn left(&self, instance: &Instance) {
        let mut all = self.all.clone();
        while self.available().contains(instance) {
            if all.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
