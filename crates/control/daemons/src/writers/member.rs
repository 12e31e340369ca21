//! What the tasks of one writer share.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_config::setup::ports::Reserved;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{events, writer_slots};
use compute::config::Instance;
use compute_innodb::config::ReportDifference;
use compute_mariadb::galera::{NextStart, Server};
use daemon_clients::writers::{self, REPLY_TIMEOUT, Request};
use planner::writers::policy::{Phase, Report, View};
use planner::writers::steps::{Assignment, Writer};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::effects::Storage;

/// After this time, a writer that has not answered counts as silent.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Member {
    pub(super) writer: Writer,
    pub(super) effects: Storage,
    pub(super) server: Server,
    pub(super) start: NextStart,
    /// The volume of the current epoch.
    pub(super) assignment: RefCell<Option<Assignment>>,
    pub(super) report: RefCell<Report>,
    /// When the phase or the quorum last changed.
    pub(super) changed_at: Cell<Instant>,
    /// Whether there were several hosts when the server's address was chosen.
    pub(super) spans_hosts: Cell<bool>,
    /// The ports of that address.
    pub(super) ports: Cell<Option<[Reserved; 2]>>,
    /// Whether it had served longest when the group was last seen.
    pub(super) is_leading: Cell<bool>,
    pub(super) report_difference: ReportDifference,
}

impl Member {
    pub(super) fn new(
        layout: &Layout,
        cluster: &Cluster,
        instance: &Instance,
        report_difference: ReportDifference,
    ) -> Member {
        let name = instance.name.clone();
        Member {
            writer: Writer {
                is_first: cluster.readers().all(|other| other.name != name),
                name: name.clone(),
            },
            effects: Storage {
                layout: layout.clone(),
                cluster: cluster.clone(),
                caller: instance.caller.clone(),
                limits: instance.limits.clone(),
            },
            server: Server(instance.folder.clone()),
            start: NextStart::default(),
            assignment: RefCell::default(),
            report: RefCell::new(Report {
                name,
                ..Report::default()
            }),
            changed_at: Cell::new(Instant::now()),
            spans_hosts: Cell::new(false),
            ports: Cell::new(None),
            is_leading: Cell::new(false),
            report_difference,
        }
    }

    /// Otherwise the instance only gathers all commits in its volume, for a cluster that is stopped or returns to one writer.
    pub(super) fn runs_galera(&self) -> bool {
        self.effects.cluster.has_several_writers() && !self.effects.cluster.is_stopped
    }

    pub(super) fn set_phase(&self, phase: Phase) {
        if std::mem::replace(&mut self.report.borrow_mut().phase, phase) != phase {
            self.changed_at.set(Instant::now());
            tracing::info!(?phase, "writers.phase");
        }
    }

    /// The record is read first, so that no report is older. `None` means that the group was dissolved.
    pub(super) async fn view(&self) -> Result<Option<View>> {
        let Storage { layout, cluster, .. } = &self.effects;
        let Some(group) = writer_slots::group(layout, cluster).await? else {
            return Ok(None);
        };
        let mut reports = JoinSet::new();
        for other in Cluster::load(layout)?
            .instances
            .into_iter()
            .filter(|_| self.runs_galera())
        {
            if !other.retired && other.name != self.writer.name {
                reports.spawn_local(report_of(layout.clone(), other.name));
            }
        }
        Ok(Some(View {
            group,
            peers: reports.join_all().await,
        }))
    }

    /// Makes everything durable that the server has applied, and returns its sequence number.
    pub(super) async fn durable_sequence(&self) -> Result<u64> {
        let held = timeout(REPLY_TIMEOUT, self.server.hold()).await?;
        Ok(held.context("ask the server for its position")?.0.sequence)
    }

    /// Adds to the event log in the background. `what` continues a sentence that begins with the instance's name.
    pub(super) fn record(&self, kind: &'static str, what: &str) {
        let message = format!("{} {what}", self.writer.name);
        tracing::info!("writers.event: {message}");
        events::record_in_background(&self.effects.layout, kind, message);
    }
}

async fn report_of(layout: Layout, name: String) -> Report {
    let phase = match timeout(REPORT_TIMEOUT, writers::ask(&layout, &name, Request::Report)).await {
        Ok(Ok(report)) => return report,
        // A gateway that cannot reach the host closes the connection, too.
        Ok(Err(_)) if !layout.hosts_file().exists() => Phase::Absent,
        Ok(Err(_)) | Err(_) => Phase::Silent,
    };
    Report {
        name,
        phase,
        ..Report::default()
    }
}
