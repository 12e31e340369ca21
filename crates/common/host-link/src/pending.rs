//! The bound on connections whose clients are not authenticated.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tokio::task::AbortHandle;

/// The tasks of such connections, oldest first. At the limit, the address with the most connections loses its oldest one, so a
/// stranger displaces only its own connections.
pub struct Pending {
    tasks: Vec<(IpAddr, AbortHandle)>,
    count_max: usize,
}

impl Pending {
    /// Allows `count_max` tasks at a time.
    pub fn new(count_max: usize) -> Pending {
        Pending {
            tasks: Vec::new(),
            count_max,
        }
    }

    /// Adds a task, and returns whether another one was aborted for it.
    pub fn admit(&mut self, source: IpAddr, task: AbortHandle) -> bool {
        self.tasks.retain(|(_, task)| !task.is_finished());
        self.tasks.push((source, task));
        if self.tasks.len() <= self.count_max {
            return false;
        }
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        for (source, _) in &self.tasks {
            *counts.entry(*source).or_default() += 1;
        }
        let most = counts.values().max();
        let oldest = self.tasks.iter().position(|(source, _)| counts.get(source) == most);
        self.tasks.remove(oldest.expect("the list is not empty")).1.abort();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stranger_displaces_only_its_own_connections() {
        let mut pending = Pending::new(2);
        let [member, first, second] = [(); 3].map(|()| tokio::spawn(std::future::pending::<()>()));
        assert!(!pending.admit([192, 0, 2, 1].into(), member.abort_handle()));
        assert!(!pending.admit([192, 0, 2, 2].into(), first.abort_handle()));
        assert!(pending.admit([192, 0, 2, 2].into(), second.abort_handle()));
        assert!(first.await.unwrap_err().is_cancelled());
        assert!(!member.is_finished() && !second.is_finished());
    }
}
