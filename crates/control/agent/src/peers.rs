//! Exchanges reports with the agents of the other hosts. Reports are observations, and are never stored.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_config::agent_protocol::{AgentRequest, Envelope};
use cluster_config::capacity::HostCapacity;
use cluster_config::daemon::{Kind, Listed};
use cluster_config::hosts::{self, Hosts, remote_socket};
use cluster_config::layout::Layout;
use compute::task::Task;
use control_api::scaling::Acu;
use local_requests::Limits;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

/// How often each host is asked.
pub(crate) const INTERVAL: Duration = Duration::from_millis(250);
/// A host that has been silent for this long counts as unreachable, and its connection is replaced.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
const REPORT_BYTES_MAX: u64 = 4 << 20;

/// What an agent reports. Unknown fields are ignored, because adjacent releases run side by side.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// Its storage nodes, instances and backup processes, by the id of their cluster.
    pub(crate) daemons: BTreeMap<String, Vec<Listed>>,
    /// The hosts that it cannot reach.
    pub(crate) unreachable: BTreeSet<String>,
    /// It has received its settings after joining, and is not shutting down.
    pub(crate) is_ready: bool,
    /// How it divides its memory.
    pub(crate) capacity: Option<HostCapacity>,
}

struct Peer {
    report: Option<Report>,
    /// When the report was requested. Without one, when this agent began to ask.
    asked_at: Instant,
    _asking: Task,
}

/// The other hosts by name. The states of all clusters share it.
#[derive(Clone, Default)]
pub(crate) struct Peers(Rc<RefCell<BTreeMap<String, Peer>>>);

impl Peers {
    /// Asks exactly these hosts from now on.
    pub(crate) fn follow(&self, home: &Layout, hosts: &Hosts) {
        let mut peers = self.0.borrow_mut();
        peers.retain(|name, _| hosts.members.contains_key(name));
        for (name, _) in hosts.others() {
            peers.entry(name.clone()).or_insert_with(|| Peer {
                report: None,
                asked_at: Instant::now(),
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
            sleep(INTERVAL).await;
        }
    }

    async fn ask(&self, host: &str, socket: &Path, has_answered: &mut bool) -> Result<Infallible> {
        let mut stream = BufReader::new(UnixStream::connect(socket).await?);
        let envelope = Envelope {
            cluster: None,
            is_local: true,
            request: AgentRequest::Reports,
        };
        stream.write_all(&serde_json::to_vec(&envelope)?).await?;
        loop {
            let asked_at = Instant::now();
            stream.write_all(b"\n").await?;
            let report = local_requests::receive(&mut stream, Limits::new(REPORT_BYTES_MAX, SILENCE_MAX)).await?;
            if let Some(peer) = self.0.borrow_mut().get_mut(host) {
                (peer.report, peer.asked_at) = (Some(report), asked_at);
            }
            if !std::mem::replace(has_answered, true) {
                tracing::info!(host, "host.connect");
            }
            sleep(INTERVAL).await;
        }
    }

    pub(crate) fn read<T>(&self, host: &str, read: impl FnOnce(&Report) -> Option<T>) -> Option<T> {
        read(self.0.borrow().get(host)?.report.as_ref()?)
    }
}
