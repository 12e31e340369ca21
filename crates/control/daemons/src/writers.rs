//! The instance process as one of several writers. It carries out what [`planner::writers`] decides, and needs no agent for that.

mod effects;
mod entry;
mod member;
mod requests;
mod watch;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_config::engines::{self, Running};
use cluster_config::setup::configuration::InstanceConfig;
use cluster_records::layout::{Cluster, Layout, WriterMode};
use cluster_records::writer_slots;
use compute::Ended;
use compute::status::SharedStatus;
use compute::task::Task;
use compute::writer_group::{Step, WriterGroup};
use daemon_clients::writers;
use metadata_store::Client;
use planner::writers::policy::Phase;
use planner::writers::steps::{Assignment, Effects};
use units::{Epoch, VolumeId};

use member::Member;

/// How often a writer whose server does not start looks for a backtrack or a recovery, either of which may repair it.
const WAKEUP_POLL: Duration = Duration::from_secs(1);

/// Runs an instance, with or without other writers.
pub(crate) fn run(
    layout: &Layout,
    cluster: &Cluster,
    config: InstanceConfig,
    metrics: Option<SocketAddr>,
    stop: tokio::sync::watch::Receiver<bool>,
) -> Result<Running> {
    let is_reader = cluster
        .instances
        .iter()
        .any(|entry| entry.name == config.name && cluster.is_reader(entry));
    if cluster.writers == WriterMode::Single || is_reader {
        return Ok(engines::of(cluster.engine).run(cluster, config, metrics, stop));
    }
    let mut instance = config.instance().map_err(anyhow::Error::msg)?;
    let mut config = engines::mariadb_config(cluster, config);
    let member = Rc::new(Member::new(
        layout,
        cluster,
        &instance,
        config.report_difference.clone(),
    ));
    config.server.galera = member.runs_galera().then(|| member.start.clone());
    let listener = local_requests::listen(&writers::socket(layout, &instance.name))?;
    instance.group = Some(Box::new(Participation {
        _serving: Task::spawn(requests::serve(member.clone(), listener)),
        member,
        watching: RefCell::default(),
        has_started: Rc::default(),
        verdict: Rc::default(),
    }));
    Ok(compute_mariadb::run(instance, config, metrics, stop))
}

struct Participation {
    member: Rc<Member>,
    _serving: Task,
    /// Runs from the confirmation of an epoch to its end.
    watching: RefCell<Option<Task>>,
    has_started: Rc<Cell<bool>>,
    /// Why that task ends the epoch.
    verdict: Rc<RefCell<Option<Ended>>>,
}

impl Participation {
    async fn confirm_epoch(&self, own: Assignment, volume: VolumeId, epoch: u64, status: &SharedStatus) -> Result<()> {
        let (member, effects) = (self.member.clone(), &self.member.effects);
        ensure!(
            volume.to_string() == own.volume,
            "another instance has replaced the volume"
        );
        let group = effects
            .update(|group| group.confirm(own.term, &own.volume, epoch))
            .await?;
        ensure!(group.backtrack.is_none(), "the cluster is being backtracked");
        if let Some(job) = group.backtrack_job {
            member
                .start
                .send_modify(|start| start.iter_mut().for_each(|start| start.history.clone_from(&job)));
        }
        if effects.cluster.writers == WriterMode::Merging {
            return writer_slots::dissolve(&effects.layout, &effects.cluster).await;
        }
        // A later change of the period is stored for all members.
        if let Some(seconds) = effects
            .layout
            .control()
            .storage()
            .await?
            .retention_seconds
            .filter(|_| !self.is_first())
        {
            effects.control(own.slot).set_retention(seconds).await?;
        }
        member.report.borrow_mut().epoch = Some(epoch);
        let (status, has_started, verdict) = (status.clone(), self.has_started.clone(), self.verdict.clone());
        self.watching.replace(Some(Task::spawn(async move {
            verdict.replace(Some(watch::run(&member, &status, &has_started).await));
        })));
        Ok(())
    }
}

impl WriterGroup for Participation {
    fn is_first(&self) -> bool {
        self.member.writer.is_first
    }

    fn enter<'a>(&'a self, status: &'a SharedStatus) -> Step<'a, Client> {
        Box::pin(entry::run(&self.member, status))
    }

    fn confirm<'a>(&'a self, volume: VolumeId, epoch: Epoch, status: &'a SharedStatus) -> Step<'a, ()> {
        Box::pin(async move {
            let Some(own) = self.member.assignment.borrow().clone() else {
                return Ok(());
            };
            let confirmed = self.confirm_epoch(own, volume, epoch.raw(), status).await;
            confirmed.map_err(|error| Ended::Broken(format!("{error:#}")))
        })
    }

    fn note_start(&self) -> bool {
        self.has_started.set(true);
        !self.member.runs_galera()
    }

    fn check(&self) -> Result<(), Ended> {
        self.verdict.take().map_or(Ok(()), Err)
    }

    fn leave(&self, ended: Ended) -> Ended {
        let was_joining = self.member.report.borrow().phase == Phase::Joining;
        let had_volume = self.member.assignment.take().is_some();
        self.watching.take();
        self.verdict.take();
        self.has_started.set(false);
        self.member.report.borrow_mut().epoch = None;
        self.member.set_phase(Phase::Waiting);
        match ended {
            // A fence does not replace an instance. The next epoch finds out whether a failover has.
            Ended::Replaced(why) | Ended::Unusable(why) if had_volume => Ended::Broken(why),
            // No operator is needed if the donor has failed.
            Ended::Refused(why) if was_joining && why.contains("WSREP") => Ended::Broken(why),
            ended => ended,
        }
    }

    fn wakeup(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async {
            let mut was_served = None;
            loop {
                tokio::time::sleep(WAKEUP_POLL).await;
                if let Ok(Some(view)) = self.member.view().await {
                    let is_served = view.peers.iter().any(|peer| peer.phase == Phase::Serving);
                    if view.group.backtrack.is_some() || *was_served.get_or_insert(is_served) != is_served {
                        return;
                    }
                }
            }
        })
    }
}
