//! Supervises the etcd daemon while this host is a member of the metadata store. The control process decides whether it is.

use std::time::Duration;

use cluster_records::metadata::{self, ETCD};
use daemon_clients::daemon::Kind;

use super::component::Component;
use super::state::Shared;

const INTERVAL: Duration = Duration::from_millis(500);

/// Runs for as long as the agent does.
pub(super) async fn follow(first: Shared) {
    let files = metadata::files(&first.borrow().layout);
    loop {
        match files.member() {
            Ok(member) => supervise(&first, member.is_some()),
            Err(error) => tracing::warn!(%error, "etcd.follow"),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn supervise(first: &Shared, is_member: bool) {
    let agent = &mut *first.borrow_mut();
    match agent.components.iter().position(|one| one.kind == Kind::Etcd) {
        None if is_member => {
            let is_stopped = agent.cluster.stopped.iter().any(|name| name == ETCD);
            agent
                .components
                .push(Component::adopt(&agent.layout, Kind::Etcd, ETCD, is_stopped));
            agent.is_settled = false;
        }
        // The daemon exits by itself, and the last look reaps it.
        Some(index) if !is_member && !agent.components[index].is_alive() => {
            agent.components.remove(index).look(agent.began.elapsed());
            // No command could undo the stop of a daemon that does not exist, and it would keep a later member down.
            if agent.cluster.stopped.iter().any(|name| name == ETCD) {
                super::processes::set_stopped(agent, ETCD, false);
            }
        }
        _ => {}
    }
}
