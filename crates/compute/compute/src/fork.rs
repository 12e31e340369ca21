//! A [`Fork`], carried out: its questions on one connection a node, and its plan in the metadata store.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use metadata_store::message::Abandonment;
use metadata_store::{Client, ControlError};
use node_link::{Caller, NodeLink};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use units::{Epoch, Position, VolumeId};
use volume::fleet::Identities;
use volume::fork::{Fork, ForkError, Question, Step};
use volume::{FirstStart, ForkKind, VolumeDescriptor};
use wire_format::{Member, Response};

use crate::system::random_bytes;

/// How long a step goes on without any progress while too few have answered,
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// and how long the last nodes are waited for after that, or as long as the others took: one that is left out has to copy its peers.
const LAST_NODES_LIMIT: Duration = Duration::from_secs(1);
/// Before a question is asked again.
const PAUSE: Duration = Duration::from_millis(5);
/// How long answers are gathered before the questions are looked at again, unless all have come: a look goes through all groups.
const GATHERING_LIMIT: Duration = Duration::from_millis(50);
/// A node that takes no connection for so long is away.
const CONNECT_LIMIT: Duration = Duration::from_millis(300);

/// Why a fork was not made.
#[derive(Debug, thiserror::Error)]
pub enum ForkingError {
    /// It cannot be made as things are.
    #[error(transparent)]
    Fork(#[from] ForkError),
    /// The metadata store is away, or another epoch was taken.
    #[error(transparent)]
    Control(#[from] ControlError),
    /// The system gives no random bytes.
    #[error("there are no identities for a new volume: {0}")]
    Identities(String),
}

/// A connection to a node.
#[derive(Clone)]
struct Node {
    link: NodeLink,
    since: Instant,
}

/// Makes one fork for the holder of `epoch`, which is also the first epoch of a fork that is planned here.
pub struct Forking<'a> {
    control: &'a Client,
    caller: &'a Caller,
    epoch: Epoch,
    first_start: Option<FirstStart>,
    nodes: BTreeMap<String, Node>,
}

impl<'a> Forking<'a> {
    /// `control` is that of the cluster that is to get the fork, and has just given `epoch`.
    pub fn new(control: &'a Client, caller: &'a Caller, epoch: Epoch) -> Forking<'a> {
        Forking {
            control,
            caller,
            epoch,
            first_start: Some(FirstStart::default()),
            nodes: BTreeMap::new(),
        }
    }

    /// Makes the fork a backtrack that continues this counter of the abandoned timeline.
    pub(crate) fn for_backtrack(mut self, identifier_counter: u32) -> Self {
        self.first_start = Some(FirstStart {
            kind: ForkKind::Backtrack,
            identifier_counter: Some(identifier_counter),
        });
        self
    }

    /// Makes the fork a secondary region's volume. It continues the primary's history, so its first server has nothing to adjust.
    pub fn for_secondary(mut self) -> Self {
        self.first_start = None;
        self
    }

    /// Lets a clone or a restore take over the subscriptions of its source, if `with_jobs` is set.
    pub fn with_jobs(mut self, with_jobs: bool) -> Self {
        self.first_start.get_or_insert_default().kind = if with_jobs { ForkKind::Takeover } else { ForkKind::Copy };
        self
    }

    /// The fork is not of the latest state, so its subscriptions cannot continue: publishers send no change twice.
    pub fn note_earlier_state(&mut self) {
        if let Some(first_start) = self
            .first_start
            .as_mut()
            .filter(|start| start.kind == ForkKind::Takeover)
        {
            first_start.kind = ForkKind::Copy;
        }
    }

    /// Makes the cluster's next volume out of the layers of `source` (see [`Fork::of`]). After an error its plan may be left.
    pub async fn share(
        &mut self,
        source: &VolumeDescriptor,
        placed: &VolumeDescriptor,
        cut: Position,
        leaving: Option<Abandonment>,
    ) -> Result<VolumeDescriptor, ForkingError> {
        if source
            .first_start
            .is_some_and(|pending| pending.kind != ForkKind::Takeover)
        {
            self.note_earlier_state();
        }
        let (volume, mut identities) = identities()?;
        // The source may precede an upgrade.
        let like = VolumeDescriptor {
            engine: source.engine.clone(),
            ..placed.clone()
        };
        let mut fork = Fork::of(source, &like, cut, (volume, self.epoch), &mut identities)?;
        self.inherit(&mut fork).await?;
        self.adopt(fork, leaving).await
    }

    /// The same for one of several writers, on the nodes of `source`. Its server continues the same database, and the fork gets an
    /// epoch of its own, because the holder may have recovered the volume that it replaces.
    pub async fn share_between_writers(
        &mut self,
        source: &VolumeDescriptor,
        cut: Position,
        leaving: Option<Abandonment>,
    ) -> Result<VolumeDescriptor, ForkingError> {
        let ((volume, mut identities), epoch) = (identities()?, Epoch::from_raw(self.control.reserve_epoch().await?));
        let mut fork = Fork::of(source, source, cut, (volume, epoch), &mut identities)?;
        self.first_start = None;
        self.inherit(&mut fork).await?;
        self.adopt(fork, leaving).await
    }

    /// Plans a fork that the caller fills (see [`Fork::plan`]), and makes its unborn segments.
    pub async fn prepare(&mut self, like: &VolumeDescriptor, cut: Position) -> Result<Fork, ForkingError> {
        let (volume, mut identities) = identities()?;
        let mut fork = Fork::plan(like, cut, (volume, self.epoch), &mut identities)?;
        self.create(&mut fork).await?;
        Ok(fork)
    }

    /// Creates the segments of a fork, and gives them the layers of its source.
    pub(crate) async fn inherit(&mut self, fork: &mut Fork) -> Result<(), ForkingError> {
        self.create(fork).await?;
        self.take(fork, Step::Reach).await?;
        Ok(self.take(fork, Step::Share).await?)
    }

    /// Records the plan of a fork, and creates its segments.
    pub(crate) async fn create(&mut self, fork: &mut Fork) -> Result<(), ForkingError> {
        self.control
            .plan_fork(self.epoch.raw(), fork.planned().to_text())
            .await?;
        Ok(self.take(fork, Step::Create).await?)
    }

    /// Begins a fork that is filled. It takes log from then on, but is not the cluster's volume yet.
    pub(crate) async fn begin(&mut self, mut fork: Fork) -> Result<VolumeDescriptor, ForkingError> {
        fork.is_enough(Step::Share)?;
        self.take(&mut fork, Step::Begin).await?;
        Ok(fork.finish()?)
    }

    /// Begins a fork that is filled, and makes it the cluster's volume. `leaving` tells of the one before it.
    pub async fn adopt(&mut self, fork: Fork, leaving: Option<Abandonment>) -> Result<VolumeDescriptor, ForkingError> {
        let descriptor = VolumeDescriptor {
            first_start: self.first_start,
            ..self.begin(fork).await?
        };
        self.control
            .adopt_fork(self.epoch.raw(), descriptor.to_text(), leaving)
            .await?;
        Ok(descriptor)
    }

    /// The connection to a member's node.
    pub fn link(&mut self, member: &Member) -> NodeLink {
        self.node(member).link
    }

    fn node(&mut self, member: &Member) -> Node {
        let connect = || Node {
            link: NodeLink::start(self.caller, &member.node, &member.address, Rc::default(), |_| ()),
            since: Instant::now(),
        };
        self.nodes.entry(member.node.clone()).or_insert_with(connect).clone()
    }

    /// Asks until every question is answered, or enough are and the other nodes are away or slow.
    async fn take(&mut self, fork: &mut Fork, step: Step) -> Result<(), ForkError> {
        let (began, mut progressed_at) = (Instant::now(), Instant::now());
        let (mut asking, mut asked) = (JoinSet::new(), BTreeSet::new());
        let mut open_count = usize::MAX;
        loop {
            let open = fork.questions(step);
            if open.len() < std::mem::replace(&mut open_count, open.len()) {
                progressed_at = Instant::now();
            }
            let mut is_awaited = false;
            for Question { member, request } in open {
                let node = self.node(&member);
                is_awaited |= node.link.is_connected() || node.since.elapsed() < CONNECT_LIMIT;
                if node.link.is_connected() && asked.insert(member.segment) {
                    asking.spawn_local(
                        async move { (member.segment, node.link.call(request.clone()).await.ok(), request) },
                    );
                }
            }
            let (enough, silence) = (fork.is_enough(step), progressed_at.elapsed());
            match enough {
                Ok(()) if !is_awaited || LAST_NODES_LIMIT.max(progressed_at - began) < silence => break,
                Err(error @ ForkError::Folded { .. }) if LAST_NODES_LIMIT < silence => return Err(error),
                Err(error) if SILENCE_LIMIT < silence => return Err(error),
                _ => {}
            }
            sleep(PAUSE).await;
            let deadline = Instant::now() + GATHERING_LIMIT;
            while let Ok(Some(joined)) = timeout_at(deadline, asking.join_next()).await {
                let (segment, response, request) =
                    joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
                asked.remove(&segment);
                match response {
                    Some(Response::Refused(refusal)) => tracing::debug!(%segment, %refusal, ?step, "fork.ask"),
                    Some(response) => fork.answered(&request, &response),
                    None => {}
                }
            }
        }
        tracing::info!(?step, unanswered = open_count, took = ?began.elapsed(), "fork.step");
        Ok(())
    }
}

pub(crate) fn identities() -> Result<(VolumeId, Identities), ForkingError> {
    let random = || random_bytes().map_err(|why| ForkingError::Identities(format!("{why:?}")));
    Ok((VolumeId::from_bytes(random()?), Identities::from_seed(random()?)))
}
