//! Exchanges reports with the agents of the other hosts. Reports are observations, and are never stored.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_config::capacity::HostCapacity;
use cluster_records::hosts::{Hosts, remote_socket};
use cluster_records::layout::Layout;
use compute::task::Task;
use daemon_clients::agent_protocol::{AgentRequest, Envelope, HostCondition, REPORT_BYTES_MAX};
use daemon_clients::daemon::Listed;
use local_requests::Limits;
use planner::progress::{Disk, Probation};
use planner::reachability::{REPORT_INTERVAL, Reachability, SILENCE_MAX};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::sleep;

/// What an agent reports. Unknown fields are ignored, because adjacent releases run side by side.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// Its storage nodes, instances, proxies and backup processes, by the id of their cluster.
    pub(crate) daemons: BTreeMap<String, Vec<Listed>>,
    /// It has received its settings after joining, its disk has not failed, and it is not shutting down.
    pub(crate) is_ready: bool,
    /// How it divides its memory.
    pub(crate) capacity: Option<HostCapacity>,
    pub(crate) disk: Disk,
    #[serde(flatten)]
    pub(crate) condition: HostCondition,
    /// The ids of the clusters whose writers it has, and that the other hosts should examine.
    pub(crate) troubled: BTreeSet<String>,
    /// The ids of the writers that it finds unreachable.
    pub(crate) unreachable_writers: BTreeSet<String>,
}

/// How well this host works.
#[derive(Default)]
pub(crate) struct OwnHost {
    pub(crate) disk: Disk,
    pub(crate) disk_error: Option<String>,
    pub(crate) probation: Probation,
}

struct Peer {
    report: Option<Report>,
    _asking: Task,
}

/// The other hosts by name. The states of all clusters share it.
#[derive(Clone, Default)]
pub(crate) struct Peers {
    by_name: Rc<RefCell<BTreeMap<String, Peer>>>,
    reachability: Rc<RefCell<Reachability>>,
    own: Rc<RefCell<OwnHost>>,
}

/// The time on the clock of [`Peers::reachability`].
pub(crate) fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

impl Peers {
    /// Asks exactly these hosts from now on.
    pub(crate) fn follow(&self, home: &Layout, hosts: &Hosts) {
        let names = Vec::from_iter(hosts.members.keys().map(String::as_str));
        self.reachability.borrow_mut().set_hosts(&hosts.own, &names, now());
        let mut peers = self.by_name.borrow_mut();
        peers.retain(|name, _| hosts.members.contains_key(name));
        for (name, _) in hosts.others() {
            peers.entry(name.clone()).or_insert_with(|| Peer {
                report: None,
                _asking: Task::spawn(
                    self.clone()
                        .keep_asking(name.clone(), remote_socket(home, name, "agent")),
                ),
            });
        }
    }

    async fn keep_asking(self, host: String, socket: PathBuf) {
        loop {
            let mut has_answered = false;
            let Err(error) = self.ask(&host, &socket, &mut has_answered).await;
            if has_answered {
                tracing::warn!(host, "host.disconnect: {error:#}");
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    async fn ask(&self, host: &str, socket: &Path, has_answered: &mut bool) -> Result<!> {
        let mut stream = BufReader::new(UnixStream::connect(socket).await?);
        let envelope = Envelope {
            cluster: None,
            is_local: true,
            request: AgentRequest::Reports,
        };
        stream.write_all(&serde_json::to_vec(&envelope)?).await?;
        loop {
            let asked_at = now();
            stream.write_all(b"\n").await?;
            let report: Report =
                local_requests::receive(&mut stream, Limits::new(REPORT_BYTES_MAX, SILENCE_MAX)).await?;
            if let Some(peer) = self.by_name.borrow_mut().get_mut(host) {
                self.reachability.borrow_mut().note_report(
                    host,
                    asked_at,
                    report.condition.unreachable.clone(),
                    report.is_ready,
                );
                peer.report = Some(report);
            }
            if !std::mem::replace(has_answered, true) {
                tracing::info!(host, "host.connect");
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    pub(crate) fn observe_own_host(&self, (disk, disk_error): (Disk, Option<String>)) {
        let own = &mut *self.own.borrow_mut();
        // The log is on that disk, so writing to it would block the agent while it is slow.
        if disk_error != own.disk_error {
            tracing::warn!(?disk, error = disk_error, "host.disk");
        }
        (own.disk, own.disk_error) = (disk, disk_error);
        own.probation
            .observe(disk, self.reachability().has_majority(now()), now());
    }

    pub(crate) fn begin_probation(&self) {
        self.own.borrow_mut().probation.begin(now());
    }

    pub(crate) fn own(&self) -> Ref<'_, OwnHost> {
        self.own.borrow()
    }

    pub(crate) fn reachability(&self) -> Ref<'_, Reachability> {
        self.reachability.borrow()
    }

    pub(crate) fn read<T>(&self, host: &str, read: impl FnOnce(&Report) -> Option<T>) -> Option<T> {
        read(self.by_name.borrow().get(host)?.report.as_ref()?)
    }
}
