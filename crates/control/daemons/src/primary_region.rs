//! Keeps a proxy informed about the primary region of its global database, and about the writer there.
//!
//! `global.json` decides whether the cluster is a member. The holder of this region's epoch then pushes every change.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::global;
use cluster_records::layout::{Cluster, Layout};
use compute::task::Task;
use global_state::protocol::{Reply, Request};
use local_requests::Limits;
use proxy::Regions;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::sleep;

/// The instance sends a view at least once a second.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const VIEW_BYTES_MAX: u64 = 1 << 20;

/// See the module.
#[derive(Default)]
pub(crate) struct PrimaryRegion {
    known: watch::Sender<Option<Regions>>,
    /// The socket of the epoch's holder, and the task that reads it.
    watched: Option<(PathBuf, Task)>,
}

impl PrimaryRegion {
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Regions>> {
        self.known.subscribe()
    }

    /// Whether the writer is in another region.
    pub(crate) fn is_remote(&self) -> bool {
        self.known.borrow().as_ref().is_some_and(Regions::is_secondary)
    }

    /// Rereads the file, and watches the instance that the cluster now designates.
    pub(crate) fn refresh(&mut self, layout: &Layout, cluster: &Cluster) {
        match global::load(layout) {
            Ok(record) => update(&self.known, |known| {
                let mut regions = Regions::with_record(known, record?)?;
                regions.has_readers = cluster.readers().next().is_some();
                Some(regions)
            }),
            Err(error) => tracing::debug!("proxy.regions: keeping the last known primary: {error:#}"),
        }
        let holder = cluster.writer().filter(|_| self.known.borrow().is_some());
        let socket = holder.map(|holder| global::socket(layout, &holder.name));
        if socket.as_ref() != self.watched.as_ref().map(|(socket, _)| socket) {
            self.watched = socket.map(|socket| (socket.clone(), Task::spawn(follow(socket, self.known.clone()))));
        }
    }
}

/// Every forwarded session waits on the value, so it is sent only if it has changed.
fn update(known: &watch::Sender<Option<Regions>>, change: impl FnOnce(Option<Regions>) -> Option<Regions>) {
    let now = change(known.borrow().clone());
    known.send_if_modified(|known| std::mem::replace(known, now) != *known);
}

async fn follow(socket: PathBuf, known: watch::Sender<Option<Regions>>) {
    loop {
        let Err(error) = read_views(&socket, &known).await;
        tracing::debug!("proxy.regions: keeping the last known writer: {error:#}");
        sleep(RETRY_PAUSE).await;
    }
}

async fn read_views(socket: &Path, known: &watch::Sender<Option<Regions>>) -> Result<!> {
    let mut stream = BufReader::new(UnixStream::connect(socket).await?);
    local_requests::send(&mut stream, &Request::Watch, SILENCE_TIMEOUT).await?;
    loop {
        let reply: Reply = local_requests::receive(&mut stream, Limits::new(VIEW_BYTES_MAX, SILENCE_TIMEOUT)).await?;
        let view = reply?.context("the instance has no record")?;
        update(known, |mut known| {
            known.as_mut()?.note_view(view);
            known
        });
    }
}
