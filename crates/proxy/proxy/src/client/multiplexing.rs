//! The endpoint's side of a multiplexed group: clients that are attached to one backend together, each in a shared state of its own.
//!
//! The backend changes between its members without a word. So the endpoint knows who is at hand only when the group is over.
//!
//! Invariant: no member is detached before the backend has ended the group, or has ended itself.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use pg_session::DetachedSession;
use tokio::sync::{mpsc, oneshot};
use wire_format::handover::{Parting, PoolRequest, TimeSlice};

use crate::handover::PooledBackend;
use crate::metrics::MULTIPLEXED;
use crate::pool::{GroupSender, MultiplexedClient, PoolSlot, Whereabouts};
use crate::pooled_session::PooledSession;
use crate::sessions::Stay;
use crate::slots::GroupOutcome;

/// A backend that ends its group by itself so soon has met a long time slice: half of the term that it has otherwise.
const EARLY: Duration = Duration::from_millis(500);

type Arrivals = mpsc::UnboundedReceiver<(MultiplexedClient, DetachedSession)>;

/// A client is a member until this returns. `None`: it is closed.
pub(super) async fn attend(
    sender: GroupSender,
    client: TcpStream,
    pooled: PooledSession,
    detached_session: DetachedSession,
) -> Option<(TcpStream, PooledSession, Whereabouts)> {
    let ((back, parted), _counted) = (oneshot::channel(), MULTIPLEXED.hold());
    if let Err(mpsc::error::SendError((member, detached_session))) =
        sender.send((MultiplexedClient { client, pooled, back }, detached_session))
    {
        send_back(member, Whereabouts::Kept(detached_session));
    }
    parted.await.ok()
}

fn send_back(MultiplexedClient { client, pooled, back }: MultiplexedClient, whereabouts: Whereabouts) {
    // Its task is gone only if the proxy is ending.
    let _ = back.send((client, pooled, whereabouts));
}

/// A group that is about to begin.
pub(super) struct NewGroup {
    number: u64,
    sender: GroupSender,
    arrivals: Arrivals,
}

impl NewGroup {
    /// If one is to begin on this pool slot's free backend.
    pub(super) fn at(slot: &PoolSlot) -> Option<NewGroup> {
        let mut channel = None;
        let number = slot.gather(|| channel.insert(mpsc::unbounded_channel()).0.clone())?;
        channel.map(|(sender, arrivals)| NewGroup {
            number,
            sender,
            arrivals,
        })
    }

    /// Gives the sender, through which the first member comes like all others. The backend is killed once it `is_overdue`.
    pub(super) fn begin(
        self,
        slot: PoolSlot,
        backend: PooledBackend,
        is_overdue: impl Future<Output = ()> + Send + 'static,
    ) -> GroupSender {
        let group = MultiplexedGroup {
            number: self.number,
            slot,
            backend,
            members: Vec::new(),
            began: Instant::now(),
            is_recalled: false,
        };
        tokio::spawn(group.run(self.arrivals, is_overdue));
        self.sender
    }
}

struct MultiplexedGroup {
    number: u64,
    slot: PoolSlot,
    /// With the shared state of the first member.
    backend: PooledBackend,
    /// In the order of their shared states; `None` for one that has left.
    members: Vec<Option<MultiplexedClient>>,
    began: Instant,
    is_recalled: bool,
}

impl MultiplexedGroup {
    async fn run(mut self, mut arrivals: Arrivals, is_overdue: impl Future<Output = ()>) {
        let (ending, mut asked) = mpsc::channel(1);
        let parting = tokio::select! {
            biased;
            parting = self.host(&mut arrivals, &ending, &mut asked) => parting,
            () = is_overdue => {
                if let Err(error) = self.backend.given.kill() {
                    tracing::warn!(%error, "proxy.multiplex: the clients wait for the backend of a replaced writer");
                }
                self.backend.given.ended().await;
                None
            }
        };
        self.shut(&mut arrivals);
        self.part(parting);
    }

    /// Takes members until the group is to end, and waits for that. `None`: the backend has ended.
    async fn host(
        &mut self,
        arrivals: &mut Arrivals,
        ending: &mpsc::Sender<()>,
        asked: &mut mpsc::Receiver<()>,
    ) -> Option<Parting> {
        let MultiplexedGroup {
            slot, backend, members, ..
        } = self;
        {
            let mut is_claimed = std::pin::pin!(slot.claimed(self.number));
            loop {
                let (member, detached_session) = tokio::select! {
                    biased;
                    parting = backend.given.parted(|left| members[left] = None) => return parting,
                    _ = asked.recv() => break,
                    Some(arrival) = arrivals.recv() => arrival,
                    () = &mut is_claimed => break,
                };
                if let Err(error) = attach(backend, members.len(), &member, &detached_session) {
                    tracing::debug!(%error, "proxy.multiplex");
                    send_back(member, Whereabouts::Kept(detached_session));
                    break;
                }
                member
                    .pooled
                    .note_backend(backend.given.pid, Stay::MultiplexedClient(ending.clone()));
                members.push(Some(member));
            }
        }
        // A backend that never got a member ends with its connection.
        members.first()?;
        self.shut(arrivals);
        // A backend that has not read its orders may have no room for this one. It is amid a long time slice then, which ends the group,
        // too.
        self.is_recalled = self
            .backend
            .given
            .try_say(PoolRequest::Recall(TimeSlice::Usual), &[])
            .is_ok();
        self.backend.given.parted(|left| self.members[left] = None).await
    }

    /// Sends those back who are invited, and not in yet.
    fn shut(&self, arrivals: &mut Arrivals) {
        self.slot.close(self.number);
        arrivals.close();
        while let Ok((member, detached_session)) = arrivals.try_recv() {
            send_back(member, Whereabouts::Kept(detached_session));
        }
    }

    /// Gives each member back to its own task; the one that stays also gets the backend and its pool slot.
    fn part(mut self, parting: Option<Parting>) {
        let (members_count, mut staying) = (self.members.len() as u32, None);
        for (place, member) in (0..).zip(self.members) {
            let Some(member) = member else { continue };
            let shared_state = self.backend.shared_state.behind(place as usize);
            if parting.is_some_and(|parting| parting.staying == place) {
                member
                    .pooled
                    .note_backend(self.backend.given.pid, Stay::Alone(shared_state.clone()));
                staying = Some((member, shared_state));
                continue;
            }
            match member.pooled.detach(&shared_state) {
                Ok(detached_session) => send_back(member, Whereabouts::Kept(detached_session)),
                Err(error) => {
                    tracing::warn!(%error, "proxy.multiplex: closing a client whose shared session state cannot be read")
                }
            }
        }
        if let Some(((member, shared_state), parting)) = staying.zip(parting) {
            if let Err(error) = shared_state.clear_others() {
                tracing::warn!(%error, "proxy.multiplex: cannot release the memory of the shared session states");
            }
            self.backend.shared_state = shared_state;
            self.slot.note_parting(GroupOutcome {
                members_count,
                served_count: parting.served_count,
                had_long_time_slice: !self.is_recalled && self.began.elapsed() < EARLY,
            });
            send_back(member, Whereabouts::Attached(self.slot, self.backend, self.is_recalled));
        }
    }
}

/// Puts a member in the shared state of this place in the group, and gives the backend its socket.
fn attach(
    backend: &PooledBackend,
    place: usize,
    member: &MultiplexedClient,
    detached_session: &DetachedSession,
) -> io::Result<()> {
    member
        .pooled
        .unpack(detached_session, &backend.shared_state.behind(place))?;
    let order = if place == 0 {
        PoolRequest::Gather
    } else {
        PoolRequest::Join
    };
    backend.given.try_say(order, &[member.client.as_fd()])
}
