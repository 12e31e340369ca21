//! The backup process. One thread answers people and collectors of metrics at once, whatever the other one waits for.

use std::net::SocketAddr;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result};
use compute::async_commits::NOT_DURABLE;
use compute::pin::Pin;
use control_api::{error, fail};
use jiff::Timestamp;
use local_requests::Limits;
use telemetry::metrics::Scrape;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::jobs::Job;
use super::protocol::{MESSAGE_BYTES_MAX, Reply, Request};
use super::worker::{LOOK_INTERVAL, PAUSED_INTERVAL, Told, Worker, WriterState};
use super::{NAME, config, metrics};
use cluster_records::layout::{Cluster, Layout};
use control_api::backups::Report;
use control_api::time::Time;
use daemon_clients::auto_pause::is_instance_paused;
use daemon_clients::probe::instance_status;

/// How long the last increment may take when the process is asked to end.
const LAST_INCREMENT_LIMIT: Duration = Duration::from_secs(3);
/// How long the removal of the repository's mark may take then.
const RELEASE_LIMIT: Duration = Duration::from_secs(1);
const REQUEST_LIMIT: Duration = Duration::from_secs(5);
/// Questions that wait for the worker.
const JOBS_MAX: usize = 16;
const CONNECTIONS_MAX: usize = 256;

/// The channel to the worker, and what is known without it.
#[derive(Clone)]
struct Desk {
    layout: Layout,
    jobs: mpsc::SyncSender<Job>,
    told: watch::Receiver<Told>,
    writer: watch::Receiver<WriterState>,
}

/// Runs until `stop` says so.
pub async fn run(layout: &Layout, address: Option<SocketAddr>, mut stop: watch::Receiver<bool>) -> Result<()> {
    let (config, began) = (config::require(layout)?, Timestamp::now());
    let backlog_bytes = config.settings.backlog_bytes;
    let settings = serde_json::to_vec(&config.settings)?;
    let ((jobs, queue), (tell, told)) = (mpsc::sync_channel(JOBS_MAX), watch::channel(Told::default()));
    let ((note, writer), (end, ended)) = (watch::channel(WriterState::default()), oneshot::channel());
    let (own, noted) = (layout.clone(), writer.clone());
    std::thread::spawn(move || end.send(Worker::run(&own, config, queue, tell, noted)));
    let desk = Desk {
        layout: layout.clone(),
        jobs,
        told,
        writer,
    };
    let listener = local_requests::listen(&layout.status_socket(NAME))?;
    let converse = |stream| desk.clone().converse(stream);
    let served = local_requests::serve(
        listener,
        CONNECTIONS_MAX,
        converse,
        |error| tracing::debug!(%error, "backup.disconnect"),
    );
    // The requests in progress are still answered during the last increment.
    tokio::pin!(served);
    let measure = |scrape: &mut Scrape| look_up(&desk.report(), (began, backlog_bytes), scrape);
    tokio::select! {
        never = telemetry::metrics::serve(address, metrics::BACKUP, measure) => match never {},
        () = watch_writer(layout, note) => {}
        changed = settings_change(layout, &settings, &desk) => changed?,
        () = &mut served => {}
        ended = ended => ended.context("the thread that writes the archive has ended")??,
        _ = stop.wait_for(|stop| *stop) => {}
    }
    let last = timeout(LAST_INCREMENT_LIMIT, desk.answer(Request::Upload)).await;
    let last = last.unwrap_or_else(|_| Err(error!(Timeout, "the upload takes too long")));
    if let Err(error) = last {
        tracing::warn!(
            why = error.message,
            "backup.end: the last commits wait for the next start"
        );
    }
    let marked = desk.told.borrow().marked.clone();
    if let Some(store) = marked {
        let (done, released) = oneshot::channel();
        std::thread::spawn(move || done.send(archive::writer_mark::release(&*store)));
        if !matches!(timeout(RELEASE_LIMIT, released).await, Ok(Ok(Ok(())))) {
            tracing::info!("backup.end: the repository cannot be pruned until its mark has expired");
        }
    }
    Ok(())
}

/// Returns when other settings have arrived from another host, so that the agent starts the process again with them.
async fn settings_change(layout: &Layout, in_use: &[u8], desk: &Desk) -> Result<()> {
    loop {
        let interval = interval(*desk.writer.borrow());
        tokio::time::sleep(interval).await;
        if layout.hosts_file().exists()
            && let Some(config) = config::load(layout)?
            && serde_json::to_vec(&config.settings)? != in_use
        {
            return Ok(());
        }
    }
}

async fn watch_writer(layout: &Layout, note: watch::Sender<WriterState>) {
    let ask = async || {
        let cluster = Cluster::load(layout).ok()?;
        let status = instance_status(layout, &daemon_clients::writers::leading(layout, &cluster).await?)
            .await
            .ok()?;
        Some(WriterState {
            durable: status.durable_lsn?.parse().ok(),
            is_paused: status.is_paused,
        })
    };
    loop {
        let writer = ask().await.unwrap_or_default();
        note.send_replace(writer);
        tokio::time::sleep(interval(writer)).await;
    }
}

/// Fails if the writer has asynchronous commits that an upload would lack. A backup needs no writer, so other errors do not matter.
async fn require_durable_commits(layout: &Layout) -> Result<()> {
    if let Some(writer) = Cluster::load(layout)?.writer()
        && !is_instance_paused(layout, &writer.name)
        && let Err(error) = Pin::take(&layout.feed_socket(&writer.name)).await
        && error.kind() == NOT_DURABLE
    {
        fail!(Unavailable, "the backup would be incomplete: {error}"; "try again; `borealis status` shows the quorum");
    }
    Ok(())
}

fn interval(writer: WriterState) -> Duration {
    if writer.is_paused {
        PAUSED_INTERVAL
    } else {
        LOOK_INTERVAL
    }
}

impl Desk {
    async fn converse(self, stream: UnixStream) -> std::io::Result<()> {
        let mut stream = BufReader::new(stream);
        let request = local_requests::receive(&mut stream, Limits::new(MESSAGE_BYTES_MAX, REQUEST_LIMIT)).await?;
        local_requests::send(&mut stream, &self.answer(request).await, REQUEST_LIMIT).await
    }

    async fn answer(&self, request: Request) -> Reply {
        let work = async {
            if matches!(request, Request::UploadAndCheck | Request::CreateSnapshot(_)) {
                require_durable_commits(&self.layout).await?;
            }
            let (job, done) = Job::new(request.clone());
            let busy = |_| error!(Busy, "{JOBS_MAX} requests are waiting for the backup process"; "try again later");
            self.jobs.try_send(job).map_err(busy)?;
            done.await?
        };
        if !matches!(request, Request::Report) {
            work.await?;
        }
        Ok(self.report())
    }

    fn report(&self) -> Report {
        let told = self.told.borrow();
        Report {
            lag_bytes: told.lag_bytes(self.writer.borrow().durable),
            ..told.report.clone()
        }
    }
}

fn look_up(report: &Report, (began, backlog_bytes): (Timestamp, u64), scrape: &mut Scrape) {
    let age_ns = |at: Option<Time>| {
        let age = Timestamp::now().duration_since(at.map_or(began, |at| at.0));
        age.as_secs().max(0).unsigned_abs().saturating_mul(1_000_000_000)
    };
    scrape.set(
        &metrics::AGE_SECONDS,
        &[],
        age_ns(report.spans.last().map(|span| span.until)),
    );
    scrape.set(&metrics::CHECK_AGE_SECONDS, &[], age_ns(report.checked_at));
    let (objects, snapshots) = report
        .damage
        .as_ref()
        .map_or((0, 0), |damage| (damage.objects, damage.snapshots.len()));
    scrape.set(&metrics::DAMAGED_OBJECTS, &[], objects as u64);
    scrape.set(&metrics::DAMAGED_SNAPSHOTS, &[], snapshots as u64);
    scrape.set_known(&metrics::LAG_BYTES, &[], report.lag_bytes);
    scrape.set(&metrics::BACKLOG_LIMIT_BYTES, &[], backlog_bytes);
    scrape.set(&metrics::GAPS, &[], report.spans.len().saturating_sub(1) as u64);
    scrape.set(&metrics::STORED_BYTES, &[], report.bytes);
    let pending_bytes = report
        .encryption
        .as_ref()
        .map_or(0, |encryption| encryption.pending_bytes);
    scrape.set(&metrics::ENCRYPTION_PENDING_BYTES, &[], pending_bytes);
    scrape.set(&metrics::FAILING, &[], u64::from(!report.troubles.is_empty()));
}
