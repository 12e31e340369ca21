//! Asking the control process.

mod global;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use local_requests::Limits;

use crate::error::StoreError;
use crate::keys;
use crate::message::{
    Abandonment, Backtrack, BackupHold, ControlAnswer, ControlRequest, DesiredNodeState, Discarded, Heartbeat,
    Histories, Instance, LINE_BYTES_MAX, NodesEncryption, Roster, StoredVolume, WAIT_MAX,
};
use crate::parts::Parts;

/// How long one answer may take.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The process, or the store behind it, cannot be reached. What was asked for may have been done or not.
    #[error("the control process does not answer on {socket}: {error}")]
    Unreachable {
        /// Its socket.
        socket: String,
        /// Why.
        error: std::io::Error,
    },
    /// It says that it could not.
    #[error("the control process: {0}")]
    Failed(String),
    /// The descriptor was changed meanwhile, or a later epoch was taken.
    #[error("the volume is at epoch {} and revision {} now", .0.epoch, .0.revision)]
    Refused(StoredVolume),
    /// Another instance has the writer's role.
    #[error("{0} is the writer")]
    OtherWriter(String),
}

/// A client. Every question has a connection of its own: they are rare.
#[derive(Clone, Debug)]
pub struct Client {
    socket: PathBuf,
    /// The key of its cluster; `None` means the main cluster.
    cluster: Option<String>,
    is_recent: bool,
    /// Shared by clones, because one takes the epoch and another one changes the descriptor.
    held: Arc<Mutex<Option<HeldDescriptor>>>,
}

/// The descriptor as the holder of an epoch last saw it, which lets a compare-and-swap send only the difference.
#[derive(Debug)]
struct HeldDescriptor {
    epoch: u64,
    revision: u64,
    parts: Parts,
}

fn other_answer(answer: &ControlAnswer) -> ControlError {
    ControlError::Failed(format!("an answer to another question: {answer:?}"))
}

impl Client {
    /// A client of the process behind this socket.
    pub fn new(socket: &Path) -> Client {
        Client {
            socket: socket.to_owned(),
            cluster: None,
            is_recent: false,
            held: Arc::default(),
        }
    }

    /// A client for the cluster with this key. Without a key it is for the main cluster, and its requests about storage
    /// nodes, discarded volumes and skipped epochs work even after that cluster was removed.
    pub fn of_cluster(self, cluster: Option<String>) -> Client {
        Client {
            socket: self.socket,
            is_recent: self.is_recent,
            cluster,
            held: Arc::default(),
        }
    }

    /// The same for a polling loop. Its reads cost almost nothing, but lack other hosts' commits until etcd reports them, for at most 1.5 s.
    pub fn recent(self) -> Client {
        Client {
            is_recent: true,
            ..self
        }
    }

    fn held(&self) -> MutexGuard<'_, Option<HeldDescriptor>> {
        self.held.lock().expect("no thread panics with the lock")
    }

    fn hold(&self, volume: &StoredVolume, parts: Option<Parts>) {
        *self.held() = parts.map(|parts| HeldDescriptor {
            epoch: volume.epoch,
            revision: volume.revision,
            parts,
        });
    }

    async fn ask(&self, request: &ControlRequest) -> Result<ControlAnswer, ControlError> {
        let unreachable = |error| ControlError::Unreachable {
            socket: self.socket.display().to_string(),
            error,
        };
        match self.ask_once(request).await.map_err(unreachable)? {
            ControlAnswer::Failed(what) => Err(ControlError::Failed(what)),
            ControlAnswer::Unavailable(why) => Err(unreachable(std::io::Error::other(StoreError::Unavailable(why)))),
            ControlAnswer::Refused(volume) => Err(ControlError::Refused(volume)),
            ControlAnswer::OtherWriter(name) => Err(ControlError::OtherWriter(name)),
            answer => Ok(answer),
        }
    }

    async fn ask_once(&self, request: &ControlRequest) -> std::io::Result<ControlAnswer> {
        let mut request = request.clone();
        if let Some(cluster) = self.cluster.clone() {
            request = ControlRequest::Of {
                cluster,
                request: Box::new(request),
            };
        }
        local_requests::ask(
            &self.socket,
            &request.with_consistency(self.is_recent),
            Limits::new(LINE_BYTES_MAX, ANSWER_LIMIT),
        )
        .await
    }

    pub(crate) async fn volume(&self, request: &ControlRequest) -> Result<StoredVolume, ControlError> {
        match self.ask(request).await? {
            ControlAnswer::Volume(volume) => Ok(volume),
            other => Err(other_answer(&other)),
        }
    }

    async fn summary(&self, request: &ControlRequest) -> Result<StoredVolume, ControlError> {
        match self.ask(request).await? {
            ControlAnswer::Summary(summary) => Ok(summary),
            other => Err(other_answer(&other)),
        }
    }

    async fn take(&self, request: &ControlRequest) -> Result<StoredVolume, ControlError> {
        let volume = self.volume(request).await?;
        self.hold(&volume, volume.descriptor.as_deref().map(Parts::split));
        Ok(volume)
    }

    /// The volume as it stands.
    pub async fn read(&self) -> Result<StoredVolume, ControlError> {
        self.volume(&ControlRequest::Read).await
    }

    /// Keeps the plan of a volume that is to be made. The answer has the plan that counts: there may have been one. It is
    /// [`ControlError::Refused`] if the volume is made.
    pub async fn plan(&self, plan: String) -> Result<StoredVolume, ControlError> {
        self.volume(&ControlRequest::Plan { plan }).await
    }

    /// Makes the volume; [`ControlError::Refused`] if there is one, or if a later epoch was taken. An unreachable process may
    /// have done it.
    pub async fn create(&self, epoch: u64, descriptor: String) -> Result<StoredVolume, ControlError> {
        let request = ControlRequest::Create {
            epoch,
            descriptor: descriptor.clone(),
        };
        Ok(StoredVolume {
            descriptor: Some(descriptor),
            ..self.summary(&request).await?
        })
    }

    /// Takes the next epoch for a cluster that is being created; [`ControlError::OtherWriter`] once it has a writer.
    pub async fn take_epoch(&self) -> Result<StoredVolume, ControlError> {
        self.take(&ControlRequest::TakeEpoch).await
    }

    /// Takes the next epoch for this instance; [`ControlError::OtherWriter`] if it has been replaced, and [`ControlError::Refused`] if
    /// another request came in between.
    pub async fn take_epoch_as(&self, writer: &str) -> Result<StoredVolume, ControlError> {
        let (writer, after) = (writer.to_owned(), self.summary(&ControlRequest::Summary).await?.epoch);
        self.take(&ControlRequest::TakeEpochAs { writer, after }).await
    }

    /// Replaces the descriptor. An unreachable process may have done it: read before the next step.
    pub async fn compare_and_swap(
        &self,
        epoch: u64,
        revision: u64,
        descriptor: String,
    ) -> Result<StoredVolume, ControlError> {
        let parts = Parts::split(&descriptor);
        let request = match &*self.held() {
            Some(held) if (held.epoch, held.revision) == (epoch, revision) => ControlRequest::CompareAndPatch {
                epoch,
                revision,
                patch: held.parts.patch_to(&parts),
            },
            _ => ControlRequest::CompareAndSwap {
                epoch,
                revision,
                descriptor: descriptor.clone(),
            },
        };
        let summary = self.summary(&request).await?;
        self.hold(&summary, Some(parts));
        Ok(StoredVolume {
            descriptor: Some(descriptor),
            ..summary
        })
    }

    /// The designated writer.
    pub async fn writer(&self) -> Result<Option<Instance>, ControlError> {
        match self.ask(&ControlRequest::Writer).await? {
            ControlAnswer::Writer(writer) => Ok(writer),
            other => Err(other_answer(&other)),
        }
    }

    /// Waits a few seconds for a change of the cluster's epoch or writer after this revision. Returns the revision for the next call.
    pub async fn wait_for_writer_change(&self, after: u64) -> Result<u64, ControlError> {
        let prefix = keys::cluster_state(self.cluster.as_deref().unwrap_or(keys::MAIN_CLUSTER));
        let wait = ControlRequest::Wait {
            prefix: prefix.clone(),
            after,
            timeout: WAIT_MAX,
        };
        self.ask(&wait).await?;
        // Read in any case, because the revisions start again when the store is recovered.
        match self.ask(&ControlRequest::ReadPrefix { prefix }).await? {
            ControlAnswer::Snapshot(snapshot) => Ok(snapshot.revision),
            other => Err(other_answer(&other)),
        }
    }

    /// Names the writer; [`ControlError::OtherWriter`] if an instance other than itself and the one that it `replaces` is named.
    pub async fn set_writer(&self, name: &str, address: &str, replaces: Option<&str>) -> Result<(), ControlError> {
        let request = ControlRequest::SetWriter {
            name: name.to_owned(),
            address: address.to_owned(),
            replaces: replaces.map(str::to_owned),
        };
        self.ask(&request).await.map(drop)
    }

    /// Says that a storage node is there.
    pub async fn heartbeat(&self, heartbeat: Heartbeat) -> Result<(), ControlError> {
        self.ask(&ControlRequest::Heartbeat(heartbeat)).await.map(|_| ())
    }

    /// How the storage nodes are.
    pub async fn storage(&self) -> Result<Roster, ControlError> {
        match self.ask(&ControlRequest::Storage).await? {
            ControlAnswer::Storage(fleet) => Ok(fleet),
            other => Err(other_answer(&other)),
        }
    }

    /// How far each living storage node has encrypted the directory's volumes.
    pub async fn encryption_progress(&self) -> Result<NodesEncryption, ControlError> {
        match self.ask(&ControlRequest::EncryptionProgress).await? {
            ControlAnswer::EncryptionProgress(progress) => Ok(progress),
            other => Err(other_answer(&other)),
        }
    }

    /// Wants old versions to be kept for so long.
    pub async fn set_retention(&self, seconds: u64) -> Result<(), ControlError> {
        self.ask(&ControlRequest::SetRetention { seconds }).await.map(|_| ())
    }

    /// Wants the writer's GC horizon to wait for the backup, or no longer.
    pub async fn set_backup_hold(&self, hold: Option<BackupHold>) -> Result<(), ControlError> {
        self.ask(&ControlRequest::SetBackupHold(hold)).await.map(drop)
    }

    /// Sets the desired state of a storage node. Draining applies to all clusters, and only a client without a cluster key
    /// ends it. A list of segments to replace belongs to this client's cluster.
    pub async fn wish(&self, name: String, state: DesiredNodeState) -> Result<(), ControlError> {
        self.ask(&ControlRequest::SetDesiredNodeState { name, state })
            .await
            .map(drop)
    }

    /// Forgets a storage node that is no more.
    pub async fn forget_storage(&self, name: String) -> Result<(), ControlError> {
        self.ask(&ControlRequest::ForgetStorage { name }).await.map(|_| ())
    }

    /// The cluster exists from now on.
    pub async fn add_cluster(&self) -> Result<(), ControlError> {
        self.ask(&ControlRequest::AddCluster).await.map(drop)
    }

    /// The cluster is no more. Repeating it is harmless.
    pub async fn remove_cluster(&self) -> Result<(), ControlError> {
        self.ask(&ControlRequest::RemoveCluster).await.map(drop)
    }

    /// Every epoch that is taken from now on lies above `through`.
    pub async fn skip_epochs(&self, through: u64) -> Result<(), ControlError> {
        self.ask(&ControlRequest::SkipEpochs { through }).await.map(drop)
    }

    /// An epoch for a timeline of a fork. The taken epoch stays the same.
    pub async fn reserve_epoch(&self) -> Result<u64, ControlError> {
        match self.ask(&ControlRequest::ReserveEpoch).await? {
            ControlAnswer::Epoch(epoch) => Ok(epoch),
            other => Err(other_answer(&other)),
        }
    }

    /// The plan and the progress of the fork that is being filled.
    pub async fn unfinished_fork(&self) -> Result<Option<(String, String)>, ControlError> {
        match self.ask(&ControlRequest::UnfinishedFork).await? {
            ControlAnswer::UnfinishedFork(fork) => Ok(fork),
            other => Err(other_answer(&other)),
        }
    }

    /// Keeps the plan of a fork; [`ControlError::Refused`] if a later epoch was taken, as for the next three.
    pub async fn plan_fork(&self, epoch: u64, plan: String) -> Result<(), ControlError> {
        self.ask(&ControlRequest::PlanFork { epoch, plan }).await.map(drop)
    }

    /// Keeps how far the planned fork is filled.
    pub async fn set_fork_progress(&self, epoch: u64, progress: String) -> Result<(), ControlError> {
        self.ask(&ControlRequest::SetForkProgress { epoch, progress })
            .await
            .map(drop)
    }

    /// Makes the planned fork the cluster's volume. An unreachable process may have done it.
    pub async fn adopt_fork(
        &self,
        epoch: u64,
        descriptor: String,
        leaving: Option<Abandonment>,
    ) -> Result<(), ControlError> {
        self.ask(&ControlRequest::AdoptFork {
            epoch,
            descriptor,
            leaving,
        })
        .await
        .map(drop)
    }

    /// Discards the planned fork, and refuses the order for a backtrack.
    pub async fn abandon_fork(&self, epoch: u64, why: String) -> Result<(), ControlError> {
        self.ask(&ControlRequest::AbandonFork { epoch, why }).await.map(drop)
    }

    /// Orders a backtrack; [`ControlError::Refused`] while another one waits.
    pub async fn order_backtrack(&self, order: Backtrack) -> Result<(), ControlError> {
        self.ask(&ControlRequest::OrderBacktrack(order)).await.map(drop)
    }

    /// The cluster's volumes.
    pub async fn histories(&self) -> Result<Histories, ControlError> {
        match self.ask(&ControlRequest::Histories).await? {
            ControlAnswer::Histories(histories) => Ok(*histories),
            other => Err(other_answer(&other)),
        }
    }

    /// Replaces the descriptor of an abandoned volume; [`ControlError::Refused`] if that is not `before` any more, and
    /// while a backtrack waits.
    pub async fn change_left(&self, number: u64, before: String, descriptor: String) -> Result<(), ControlError> {
        self.ask(&ControlRequest::ChangeAbandoned {
            number,
            before,
            descriptor,
        })
        .await
        .map(drop)
    }

    /// Discards an abandoned volume; [`ControlError::Refused`] while a backtrack waits.
    pub async fn discard_left(&self, number: u64) -> Result<(), ControlError> {
        self.ask(&ControlRequest::DiscardAbandoned { number }).await.map(drop)
    }

    /// The discarded volumes of all clusters.
    pub async fn discarded(&self) -> Result<Vec<Discarded>, ControlError> {
        match self.ask(&ControlRequest::Discarded).await? {
            ControlAnswer::Discarded(discarded) => Ok(discarded),
            other => Err(other_answer(&other)),
        }
    }

    /// Forgets a discarded volume of which nothing is left.
    pub async fn forget_discarded(&self, number: u64) -> Result<(), ControlError> {
        self.ask(&ControlRequest::ForgetDiscarded { number }).await.map(drop)
    }
}
