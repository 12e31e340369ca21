//! The answer to each request of the control process, on any [`Store`].

use crate::cluster::{self, Cluster, NextDescriptor, Rejection};
use crate::error::StoreError;
use crate::keys::MAIN_CLUSTER;
use crate::kv::Store;
use crate::message::{ControlAnswer, ControlRequest, DesiredNodeState, Instance, Roster};
use crate::metrics::{self, CONFLICTS, FAILURES};
use crate::records::ClusterRecord;
use crate::registry::{self, Registry};
use crate::{descriptors, discarded};

/// Performs a request. It never waits: [`ControlRequest::Wait`] only reports whether there is a change already.
pub(crate) fn answer(store: &dyn Store, registry: &Registry, request: ControlRequest) -> ControlAnswer {
    let (key, request) = match request {
        ControlRequest::Of { cluster, request } => (Some(cluster), *request),
        ControlRequest::Recent(request) => return answer(store, registry, *request),
        request => (None, request),
    };
    metrics::count(&request);
    let needs_collection = may_leave_descriptors(&request);
    let answered = Cluster::new(store, key.as_deref().unwrap_or(MAIN_CLUSTER)).and_then(|cluster| {
        let handler = Handler {
            store,
            registry,
            cluster: &cluster,
            names_cluster: key.is_some(),
        };
        match handler.perform(request) {
            Err(Rejection::Conflict) => cluster.read().map(ControlAnswer::Refused),
            Err(Rejection::OtherWriter(name)) => Ok(ControlAnswer::OtherWriter(name)),
            answered => answered,
        }
    });
    let is_unavailable = matches!(answered, Err(Rejection::Store(StoreError::Unavailable(_))));
    if needs_collection
        && !is_unavailable
        && let Err(error) = descriptors::collect(store)
    {
        tracing::warn!(%error, "control.collect: unreferenced descriptors remain until the next attempt");
    }
    match answered {
        Ok(refusal @ (ControlAnswer::Refused(_) | ControlAnswer::OtherWriter(_))) => {
            CONFLICTS.increment();
            refusal
        }
        Ok(answer) => answer,
        Err(Rejection::Store(error)) => failure(&error),
        Err(rejection) => ControlAnswer::Failed(rejection.to_string()),
    }
}

/// Counts and logs an error of the store, and returns the answer that reports it.
pub(crate) fn failure(error: &StoreError) -> ControlAnswer {
    FAILURES.increment();
    match error {
        // An outage is logged once, not for each request.
        StoreError::Unavailable(why) => ControlAnswer::Unavailable(why.clone()),
        StoreError::Contended => ControlAnswer::Unavailable("too many concurrent changes".to_owned()),
        _ => {
            tracing::error!(%error, "control.store");
            ControlAnswer::Failed(error.to_string())
        }
    }
}

fn may_leave_descriptors(request: &ControlRequest) -> bool {
    matches!(
        request,
        ControlRequest::Plan { .. }
            | ControlRequest::Create { .. }
            | ControlRequest::CompareAndSwap { .. }
            | ControlRequest::CompareAndPatch { .. }
            | ControlRequest::PlanFork { .. }
            | ControlRequest::AdoptFork { .. }
            | ControlRequest::ChangeAbandoned { .. }
            | ControlRequest::ForgetDiscarded { .. }
    )
}

struct Handler<'a> {
    store: &'a dyn Store,
    registry: &'a Registry,
    cluster: &'a Cluster<'a>,
    /// A request that names no cluster is for the main cluster, and for the storage nodes as a whole even without it.
    names_cluster: bool,
}

impl Handler<'_> {
    fn perform(&self, request: ControlRequest) -> Result<ControlAnswer, Rejection> {
        let (store, cluster) = (self.store, self.cluster);
        let done = |()| ControlAnswer::Done;
        let summary = |record: ClusterRecord| ControlAnswer::Summary(record.summary());
        Ok(match request {
            ControlRequest::Read => ControlAnswer::Volume(cluster.read()?),
            ControlRequest::Summary => summary(cluster.record()?),
            ControlRequest::Plan { plan } => ControlAnswer::Volume(cluster.plan(&plan)?),
            ControlRequest::Create { epoch, descriptor } => summary(cluster.create(epoch, &descriptor)?),
            ControlRequest::TakeEpoch => self.take_epoch(None, None)?,
            ControlRequest::TakeEpochAs { writer, after } => self.take_epoch(Some(&writer), Some(after))?,
            ControlRequest::CompareAndSwap {
                epoch,
                revision,
                descriptor,
            } => summary(cluster.compare_and_swap(epoch, revision, NextDescriptor::Text(&descriptor))?),
            ControlRequest::CompareAndPatch { epoch, revision, patch } => {
                summary(cluster.compare_and_swap(epoch, revision, NextDescriptor::Patch(&patch))?)
            }
            ControlRequest::SetWriter {
                name,
                address,
                replaces,
            } => done(self.set_writer(&Instance { name, address }, replaces.as_deref())?),
            ControlRequest::Writer => ControlAnswer::Writer(cluster.record()?.writer),
            ControlRequest::Heartbeat(heartbeat) => match self.registry.heard(store, heartbeat)? {
                true => ControlAnswer::Done,
                false => ControlAnswer::Failed("there are too many storage nodes".to_owned()),
            },
            ControlRequest::Storage => ControlAnswer::Storage(self.roster()?),
            ControlRequest::EncryptionProgress => {
                ControlAnswer::EncryptionProgress(self.registry.encryption_progress())
            }
            ControlRequest::SetRetention { seconds } => {
                cluster.set_retention_seconds(seconds)?;
                tracing::info!(seconds, "retention.set");
                ControlAnswer::Done
            }
            ControlRequest::SetDesiredNodeState { name, state } => self.set_desired_node_state(&name, &state)?,
            ControlRequest::ForgetStorage { name } => done(self.forget_node(&name)?),
            ControlRequest::Of { .. } => ControlAnswer::Failed("a request can name only one cluster".to_owned()),
            ControlRequest::Recent(_) | ControlRequest::Host(_) => {
                ControlAnswer::Failed("this request cannot be part of another".to_owned())
            }
            ControlRequest::SetBackupHold(hold) => done(cluster.set_backup_hold(hold)?),
            ControlRequest::AddCluster => done(cluster.add()?),
            ControlRequest::RemoveCluster => done(cluster.remove()?),
            ControlRequest::SkipEpochs { through } => done(cluster::skip_epochs(store, through)?),
            ControlRequest::ReserveEpoch => ControlAnswer::Epoch(cluster::reserve_epoch(store)?),
            ControlRequest::SetForkProgress { epoch, progress } => done(cluster.set_fork_progress(epoch, &progress)?),
            ControlRequest::UnfinishedFork => ControlAnswer::UnfinishedFork(cluster.unfinished_fork()?),
            ControlRequest::PlanFork { epoch, plan } => done(cluster.plan_fork(epoch, &plan)?),
            ControlRequest::AdoptFork {
                epoch,
                descriptor,
                leaving,
            } => done(cluster.adopt_fork(epoch, &descriptor, leaving)?),
            ControlRequest::AbandonFork { epoch, why } => done(cluster.abandon_fork(epoch, &why)?),
            ControlRequest::OrderBacktrack(request) => done(cluster.request_backtrack(&request)?),
            ControlRequest::Histories => ControlAnswer::Histories(cluster.histories()?.into()),
            ControlRequest::ChangeAbandoned {
                number,
                before,
                descriptor,
            } => done(cluster.change_abandoned(number, &before, &descriptor)?),
            ControlRequest::DiscardAbandoned { number } => done(cluster.discard_abandoned(number)?),
            ControlRequest::Discarded => ControlAnswer::Discarded(discarded::list(store)?),
            ControlRequest::ForgetDiscarded { number } => done(discarded::forget(store, number)?),
            ControlRequest::ReadPrefix { prefix } => ControlAnswer::Snapshot(store.read(&prefix)?),
            ControlRequest::Commit(transaction) => ControlAnswer::Outcome(store.commit(&transaction)?),
            ControlRequest::Wait { prefix, after, .. } => {
                ControlAnswer::Changed(store.wait(&prefix, after, std::time::Duration::ZERO)?)
            }
        })
    }

    fn take_epoch(&self, writer: Option<&str>, after: Option<u64>) -> Result<ControlAnswer, Rejection> {
        let taken = self.cluster.take_epoch(writer, after);
        match &taken {
            Ok(volume) => tracing::info!(epoch = volume.epoch, writer, "epoch.take"),
            Err(rejection) => tracing::info!(writer, %rejection, "epoch.refuse"),
        }
        taken.map(ControlAnswer::Volume)
    }

    fn set_writer(&self, writer: &Instance, replaces: Option<&str>) -> Result<(), Rejection> {
        let named = self.cluster.set_writer(writer, replaces);
        match &named {
            Ok(()) => tracing::info!(name = %writer.name, address = %writer.address, "writer.set"),
            Err(rejection) => tracing::info!(name = %writer.name, %rejection, "writer.refuse"),
        }
        named
    }

    /// All nodes with the cluster's desired state. Draining applies to all clusters and hides their replacement lists.
    fn roster(&self) -> Result<Roster, Rejection> {
        let mut roster = self.registry.roster(self.store)?;
        let (record, mut replacements) = self.or_node_wide(self.cluster.desired_state())?;
        for node in &mut roster.nodes {
            if let (DesiredNodeState::Keep, Some(segments)) = (&node.wish, replacements.remove(&node.name)) {
                node.wish = DesiredNodeState::Replace(segments);
            }
        }
        Ok(Roster {
            retention_seconds: record.retention_seconds,
            backtrack: record
                .backtrack
                .and_then(|request| request.upgrade_to.is_none().then_some(request.number)),
            backup_hold: record.backup_hold,
            global_revision: self.cluster.global_revision()?,
            ..roster
        })
    }

    /// Any request can start to drain a node, but only one that names no cluster ends that.
    fn set_desired_node_state(&self, name: &str, state: &DesiredNodeState) -> Result<ControlAnswer, Rejection> {
        let unknown = || ControlAnswer::Failed(format!("there is no storage node {name}"));
        if !registry::is_registered(self.store, name)? {
            return Ok(unknown());
        }
        match state {
            DesiredNodeState::Keep => self.or_node_wide(self.cluster.set_replacements(name, None))?,
            DesiredNodeState::Replace(segments) => self.cluster.set_replacements(name, Some(segments))?,
            DesiredNodeState::Drain => {}
        }
        let is_draining = *state == DesiredNodeState::Drain;
        if (is_draining || !self.names_cluster) && !registry::set_draining(self.store, name, is_draining)? {
            return Ok(unknown());
        }
        let state = match state {
            DesiredNodeState::Keep => "keep",
            DesiredNodeState::Replace(_) => "replace",
            DesiredNodeState::Drain => "drain",
        };
        tracing::info!(%name, state, "storage.set_desired_state");
        Ok(ControlAnswer::Done)
    }

    fn forget_node(&self, name: &str) -> Result<(), Rejection> {
        cluster::forget_replacements(self.store, name)?;
        self.registry.forget(self.store, name)?;
        tracing::info!(%name, "storage.forget");
        Ok(())
    }

    /// Tolerates that the main cluster was removed, if the request named no cluster.
    fn or_node_wide<T: Default>(&self, result: Result<T, Rejection>) -> Result<T, Rejection> {
        match result {
            Err(Rejection::NoCluster(_)) if !self.names_cluster => Ok(T::default()),
            result => result,
        }
    }
}
