//! Limits what one remote address can occupy before it has authenticated.
//!
//! A login holds one of the server's `max_connections` until it ends or the server's timeout passes. So each address runs a few
//! logins at a time, and its other connections queue in the proxy, where they delay no other address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::lock::locked;

/// Logins that one address may have in progress.
const ACTIVE_MAX: usize = 8;
/// A login that has waited this long for a server does not count until it has one. The connection behind it may be the cancel
/// request that frees a backend.
const SERVER_WAIT_COUNTED: Duration = Duration::from_secs(1);

/// The unauthenticated connections of all endpoints, by address.
pub(crate) struct Logins {
    /// Connections that one address may have, queued or in progress.
    pending_max: usize,
    addresses: Mutex<HashMap<IpAddr, Counts>>,
}

#[derive(Default)]
struct Counts {
    pending: usize,
    active: usize,
    vacancy: Arc<Notify>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Active,
    Finished,
}

/// Counts against its address until it is finished or dropped.
pub(crate) struct PendingLogin {
    logins: Arc<Logins>,
    address: IpAddr,
    vacancy: Arc<Notify>,
    /// Locked before [`Logins::addresses`].
    stage: Mutex<Stage>,
}

impl Logins {
    /// One address may fill half of an endpoint with unauthenticated connections.
    pub(crate) fn new(connections_max: usize) -> Arc<Logins> {
        Arc::new(Logins {
            pending_max: connections_max.div_ceil(2),
            addresses: Mutex::default(),
        })
    }

    /// `None`: the address has too many unauthenticated connections.
    pub(crate) fn register(self: &Arc<Logins>, address: IpAddr) -> Option<PendingLogin> {
        let mut addresses = locked(&self.addresses);
        let counts = addresses.entry(address).or_default();
        (counts.pending < self.pending_max).then(|| {
            counts.pending += 1;
            PendingLogin {
                logins: self.clone(),
                address,
                vacancy: counts.vacancy.clone(),
                stage: Mutex::new(Stage::Waiting),
            }
        })
    }
}

impl PendingLogin {
    /// Waits until the address may have one more login in progress. Cancel-safe.
    pub(crate) async fn start(&self) {
        while !self.move_to(Stage::Active, |active| active < ACTIVE_MAX) {
            self.vacancy.notified().await;
        }
    }

    /// Runs a step of a started login that waits for the server and not for the client.
    pub(crate) async fn wait_for_server<T>(&self, step: impl Future<Output = T>) -> T {
        let mut step = std::pin::pin!(step);
        if let Ok(result) = tokio::time::timeout(SERVER_WAIT_COUNTED, &mut step).await {
            return result;
        }
        self.move_to(Stage::Waiting, |_| true);
        let result = step.await;
        self.move_to(Stage::Active, |_| true);
        result
    }

    /// The client has authenticated or left.
    pub(crate) fn finish(&self) {
        self.move_to(Stage::Finished, |_| true);
    }

    /// Returns `false`, and changes nothing, unless `permits` accepts the number of the address's other active logins.
    fn move_to(&self, next: Stage, permits: impl FnOnce(usize) -> bool) -> bool {
        let mut stage = locked(&self.stage);
        if *stage == Stage::Finished {
            return true;
        }
        let mut addresses = locked(&self.logins.addresses);
        let counts = addresses.get_mut(&self.address).expect("it counts this login");
        let others = counts.active - usize::from(*stage == Stage::Active);
        if !permits(others) {
            return false;
        }
        *stage = next;
        counts.active = others + usize::from(next == Stage::Active);
        counts.pending -= usize::from(next == Stage::Finished);
        assert!(counts.active <= counts.pending);
        if counts.pending == 0 {
            addresses.remove(&self.address);
        } else if counts.active < ACTIVE_MAX {
            counts.vacancy.notify_one();
        }
        true
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn starts(login: &PendingLogin) -> bool {
        tokio::time::timeout(Duration::ZERO, login.start()).await.is_ok()
    }

    #[tokio::test]
    async fn an_address_queues_behind_its_own_logins_only() {
        let logins = Logins::new(2 * (ACTIVE_MAX + 2));
        let register = |host| logins.register([192, 0, 2, host].into());
        let all: Vec<_> = std::iter::from_fn(|| register(1)).collect();
        let (active, [next, last]) = all.split_last_chunk().unwrap();
        assert_eq!(active.len(), ACTIVE_MAX);
        for login in active {
            assert!(starts(login).await);
        }
        assert!(!starts(next).await);
        assert!(starts(&register(2).unwrap()).await);

        // A login that waits for the server lets the next one pass, and counts again afterwards.
        active[0].wait_for_server(next.start()).await;
        active[1].finish();
        assert!(!starts(last).await);
        tokio::join!(last.start(), async { active[2].finish() });
        drop(all);
        assert!(locked(&logins.addresses).is_empty());
    }
}
