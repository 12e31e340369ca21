//! Endpoints beside the cluster's, which spread new connections over some of the instances.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use metadata_store::message::Instance;
use tokio::sync::watch;

use crate::rebalancing::{Balancer, ROUND_PAUSE, Rebalancing};

/// One such endpoint, as things are just now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members {
    /// Where its clients connect.
    pub listen: String,
    /// Its clients go to the writer as those of the cluster endpoint do, and the following fields are unused.
    pub follows_writer: bool,
    /// Whether its only instance is a reader, if it is the endpoint of an instance of the AWS API.
    pub is_of_reader: Option<bool>,
    /// Whether its sessions may only read, even on the writer. `Some(false)`: they may write until that changes, and are closed then.
    pub is_read_only: Option<bool>,
    /// The instances that take its clients.
    pub available: Vec<Instance>,
    /// Where its existing sessions should be.
    pub rebalancing: Rebalancing,
}

/// Whose turn it is.
pub(crate) struct Spread {
    listen: String,
    all: watch::Receiver<Vec<Members>>,
    time_slice: AtomicUsize,
    pub(crate) balancer: Arc<Balancer>,
}

impl Spread {
    pub(crate) fn new(listen: String, all: watch::Receiver<Vec<Members>>, balancer: Arc<Balancer>) -> Spread {
        Spread {
            listen,
            all,
            time_slice: AtomicUsize::new(0),
            balancer,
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

    /// Rebalances the endpoint's sessions after each change of its instances, until the proxy ends.
    pub(crate) async fn rebalance(&self) {
        let (mut all, mut wanted) = (self.all.clone(), Rebalancing::default());
        let of_endpoint = |all: &[Members]| {
            let own = all.iter().find(|members| members.listen == self.listen);
            own.map(|members| members.rebalancing.clone()).unwrap_or_default()
        };
        loop {
            let has_asked = self.balancer.run_round();
            tokio::select! {
                changed = all.wait_for(|all| of_endpoint(all) != wanted) => {
                    let Ok(all) = changed else { return };
                    wanted = of_endpoint(&all);
                    self.balancer.note_change(wanted.clone());
                }
                () = tokio::time::sleep(ROUND_PAUSE), if has_asked => {}
            }
        }
    }

    /// Waits until the instance of this name takes clients.
    pub(crate) async fn member(&self, name: &str) -> Option<Instance> {
        let is_named = |instance: &Instance| instance.name == name;
        self.wait_until(|available| available.iter().any(is_named)).await;
        self.available().into_iter().find(is_named)
    }

    /// Returns once an instance takes no new clients any more.
    pub(crate) async fn left(&self, instance: &Instance) {
        self.wait_until(|available| !available.contains(instance)).await;
    }

    /// Returns once it has left, and another instance takes clients.
    pub(crate) async fn superseded(&self, instance: &Instance) {
        self.wait_until(|available| !available.is_empty() && !available.contains(instance))
            .await;
    }

    /// See [`Members::is_of_reader`].
    pub(crate) fn is_of_reader(&self) -> Option<bool> {
        let all = self.all.borrow();
        all.iter().find(|members| members.listen == self.listen)?.is_of_reader
    }

    /// Returns once its only instance has the other role.
    pub(crate) async fn changed_role(&self, was_reader: bool) {
        self.wait_until(|_| self.is_of_reader() == Some(!was_reader)).await;
    }

    /// See [`Members::is_read_only`].
    pub(crate) fn is_read_only(&self) -> Option<bool> {
        let all = self.all.borrow();
        all.iter().find(|members| members.listen == self.listen)?.is_read_only
    }

    /// Returns once its sessions may only read.
    pub(crate) async fn became_read_only(&self) {
        self.wait_until(|_| self.is_read_only() == Some(true)).await;
    }

    async fn wait_until(&self, condition: impl Fn(&[Instance]) -> bool) {
        let mut all = self.all.clone();
        while !condition(&self.available()) {
            if all.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
