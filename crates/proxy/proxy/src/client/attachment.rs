//! A client is attached to a backend, detached when that is gone or wanted by others, and attached to the next one.
//!
//! Invariant: at most one backend has a client. The endpoint takes it back only when the backend has said so or has ended, and kills one
//! that could wake up.

use std::borrow::Borrow;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd;
use std::time::{Duration, Instant, SystemTime};

use metadata_store::message::Instance;
use pg_session::{DetachedSession, Outlook, fields};
use rustix::process::Signal;
use tokio::net::TcpStream;
use wire_format::handover::{PoolRequest, TimeSlice};

use super::Endpoint;
use super::detached::Detached;
use super::forwarding::Remote;
use super::multiplexing::{self, NewGroup};
use super::routing::{Found, RouteRequest};
use crate::backend::First;
use crate::boxed::boxed;
use crate::handover::{Login, PooledBackend, Rejoined, Wanted};
use crate::hosts::keeper::{self, Deposit};
use crate::hosts::link::unexpected;
use crate::hosts::mirror::Portable;
use crate::metrics::{CLOSED_PINNED, CUT, KEPT, MOVED, refused};
use crate::pool::{GroupSender, PoolSlot, Whereabouts};
use crate::pooled_session::{Notes, PooledSession};
use crate::sessions::{Interrupt, Stay};
use crate::shared_state_file::SharedStateFile;
use crate::shutdown;
use crate::startup::StartupError;

/// A new proxy kills no backend before it has had this long to ask who the writer is.
const REJOIN_GRACE: Duration = Duration::from_secs(1);
/// The backends of a replaced writer have so long to give their clients up by themselves, which costs less than a kill.
const REPLACED_GRACE: Duration = Duration::from_millis(50);

/// A client and the backend that has it.
pub(super) struct Attached {
    client: std::net::TcpStream,
    slot: PoolSlot,
    backend: PooledBackend,
    is_recalled: bool,
}

impl Attached {
    fn new(client: std::net::TcpStream, slot: PoolSlot, backend: PooledBackend) -> Attached {
        Attached {
            client,
            slot,
            backend,
            is_recalled: false,
        }
    }

    /// Gives the client to a new backend, with the shared state that holds its session.
    pub(super) async fn to_new(
        client: std::net::TcpStream,
        slot: PoolSlot,
        new: Wanted,
        shared_state: SharedStateFile,
        login: Option<Login>,
    ) -> Attached {
        slot.note(&new.handover);
        let given = new.give(&[client.as_fd(), shared_state.as_fd()]).await;
        Attached::new(
            client,
            slot,
            PooledBackend {
                given,
                shared_state,
                login,
            },
        )
    }

    /// Gives the client to a backend that has none, and in whose shared state it stands.
    pub(super) async fn to_free(client: std::net::TcpStream, slot: PoolSlot, free: PooledBackend) -> Attached {
        let recall = slot.recall();
        free.given
            .say(PoolRequest::Next(recall).encode(), &[client.as_fd()])
            .await;
        Attached {
            is_recalled: recall.is_some(),
            ..Attached::new(client, slot, free)
        }
    }

    /// As [`Attached::back`], and passes the session's interrupts on to the backend meanwhile.
    async fn supervise(&mut self, pooled: &PooledSession, shutdown: &shutdown::Shutdown) -> Option<u64> {
        loop {
            let interrupt = tokio::select! {
                biased;
                back = self.back(pooled, shutdown) => return back,
                interrupt = pooled.interrupted() => interrupt,
            };
            match interrupt {
                Interrupt::Cancel(_receipt) => self.backend.given.signal(Signal::INT),
                Interrupt::Terminate => {
                    self.backend.given.signal(Signal::TERM);
                    // It may give the client back first, but it must get no other one.
                    self.backend.given.ended().await;
                    return None;
                }
            }
        }
    }

    /// Returns when the backend has given the client back, with its fingerprint, or has ended. Cancel-safe.
    async fn back(&mut self, pooled: &PooledSession, shutdown: &shutdown::Shutdown) -> Option<u64> {
        while !self.is_recalled {
            let must_leave = async {
                match &pooled.notes.relayed {
                    Some(relayed) => boxed(relayed.recalled()).await,
                    None => {
                        // The backend would bring this client to the next proxy.
                        let _counted = shutdown.count_safe();
                        std::future::pending().await
                    }
                }
            };
            let time_slice = tokio::select! {
                biased;
                back = self.backend.given.returned() => return back,
                time_slice = self.slot.wanted() => time_slice,
                () = must_leave => TimeSlice::Shortest,
                () = pooled.placement.asked_to_move() => TimeSlice::Shortest,
            };
            self.backend
                .given
                .say(PoolRequest::Recall(time_slice).encode(), &[])
                .await;
            self.is_recalled = true;
        }
        self.backend.given.returned().await
    }
}

/// Where a client with a session goes next.
pub(super) enum Next {
    Detached(Detached),
    Forwarded(Detached, Box<Remote>),
    Attached(Attached),
    MultiplexedClient(GroupSender, Detached),
}

impl Next {
    fn detached(client: std::net::TcpStream, session: DetachedSession) -> io::Result<Next> {
        Ok(Next::Detached(Detached::new(TcpStream::from_std(client)?, session)))
    }
}

/// It stays the same while no backend reads from the client.
fn received_total(session: &DetachedSession) -> Option<u64> {
    session
        .heads()
        .conversation()
        .map(|conversation| conversation.received_total)
}

impl Endpoint {
    /// Enters a client of this endpoint in the table of sessions.
    pub(super) fn register(&self, notes: Notes, address: Option<SocketAddr>) -> PooledSession {
        let placement = self.place(&notes.instance, notes.relayed.as_ref());
        PooledSession::new(
            notes,
            address,
            self.spread.is_none(),
            placement,
            &self.handovers.pooled_sessions,
        )
    }

    /// Goes on with a client that an earlier proxy has attached.
    pub(crate) async fn rejoin(&self, rejoined: Rejoined) -> Result<(), StartupError> {
        match self.role(&rejoined.client)? {
            Some(role) => boxed(role.serve(boxed(self.adopt(rejoined)))).await,
            None => self.adopt(rejoined).await,
        }
    }

    async fn adopt(&self, Rejoined { client, mut backend }: Rejoined) -> Result<(), StartupError> {
        let pools = self
            .pools
            .as_ref()
            .ok_or_else(|| io::Error::other("clients are no longer attached to backends"))?;
        let pooled = self.register(Notes::on(&backend.shared_state)?, client.peer_addr().ok());
        let slot = pools.of(&pooled.notes.instance).slot(pooled.pool_key.clone());
        pooled.note_backend(backend.given.pid, Stay::Alone(backend.shared_state.clone()));
        // Either way the next step finds out whether it has ended.
        let _ = tokio::time::timeout(REJOIN_GRACE, backend.given.ended()).await;
        self.watch(Next::Attached(Attached::new(client, slot, backend)), pooled)
            .await
    }

    /// Serves a session to its end, over as many backends and hosts as it takes.
    pub(super) async fn watch(&self, mut next: Next, mut pooled: PooledSession) -> Result<(), StartupError> {
        loop {
            next = match next {
                Next::Attached(attached) => match self.detach(attached, &mut pooled).await? {
                    Some((client, session)) => Next::detached(client, session)?,
                    None => return Ok(()),
                },
                Next::Detached(kept) => {
                    let Some(next) = self.keep(kept, &mut pooled).await? else {
                        return Ok(());
                    };
                    if !matches!(next, Next::Forwarded(..)) {
                        MOVED.increment();
                    }
                    next
                }
                Next::MultiplexedClient(sender, mut kept) => {
                    let (client, session) = (kept.take_client()?, std::mem::take(&mut kept.detached_session));
                    let (waiting_since, received_before) = (kept.waiting_since, received_total(&session));
                    drop(kept);
                    let Some((client, same, whereabouts)) = multiplexing::attend(sender, client, pooled, session).await
                    else {
                        return Ok(());
                    };
                    pooled = same;
                    match whereabouts {
                        Whereabouts::Attached(slot, backend, is_recalled) => Next::Attached(Attached {
                            is_recalled,
                            ..Attached::new(client, slot, backend)
                        }),
                        Whereabouts::Kept(session) => {
                            let mut kept = Detached::new(TcpStream::from_std(client)?, session);
                            kept.waiting_since =
                                waiting_since.filter(|_| received_total(&kept.detached_session) == received_before);
                            Next::Detached(kept)
                        }
                    }
                }
                Next::Forwarded(kept, remote) => {
                    let Some((next, returned)) = boxed(self.forward_session(kept, pooled, *remote)).await? else {
                        return Ok(());
                    };
                    pooled = returned;
                    next
                }
            };
        }
    }

    /// The session is in the table of the instance's proxy until it returns. `None`: the client is closed.
    async fn forward_session(
        &self,
        mut kept: Detached,
        pooled: PooledSession,
        remote: Remote,
    ) -> io::Result<Option<(Next, PooledSession)>> {
        let state = Portable::Session {
            notes: pooled.notes.encode(),
            session: std::mem::take(&mut kept.detached_session),
            input: std::mem::take(&mut kept.backlog),
        };
        drop(pooled);
        let (mut client, instance) = (TcpStream::from_std(kept.take_client()?)?, remote.instance.clone());
        let returned = self.forward(&mut client, state, remote).await?;
        self.take_back(client, returned, instance)
    }

    /// Registers a session that has returned from this instance, if one has.
    pub(super) fn take_back(
        &self,
        client: TcpStream,
        returned: Option<Portable>,
        instance: Instance,
    ) -> io::Result<Option<(Next, PooledSession)>> {
        let Some(Portable::Session { notes, session, input }) = returned else {
            return Ok(None);
        };
        let notes = Notes {
            instance,
            ..Notes::decode(&notes).ok_or_else(unexpected)?
        };
        let mut pooled = self.register(notes, client.peer_addr().ok());
        pooled.note_detached(&session);
        pooled.rebalance();
        Ok(Some((
            Next::Detached(Detached::with_input(client, session, input)),
            pooled,
        )))
    }

    /// Returns a client of another host to its proxy, or leaves one of this host to the next proxy.
    async fn hand_on(&self, mut kept: Detached, pooled: &PooledSession) -> io::Result<()> {
        let (session, client) = (kept.detached_session.encode(SystemTime::now())?, kept.take_client()?);
        if let Some(relayed) = &pooled.notes.relayed {
            relayed.give_back(session);
            return Ok(());
        }
        let state = fields::join(&[&pooled.notes.encode(), &session, &kept.backlog]);
        self.deposit(&Deposit { client, state }).await
    }

    /// Leaves a client with the keeper.
    pub(super) async fn deposit(&self, deposit: &Deposit) -> io::Result<()> {
        let _permit = self.shutdown.deposits.acquire().await;
        keeper::deposit(&self.peers.network.keeper_socket, &self.shutdown.cluster, deposit)
            .await
            .inspect_err(|error| tracing::warn!(%error, "proxy.stop: closing a client that the keeper does not take"))
    }

    /// Returns when this instance was replaced, and none of its backends should have a client any more.
    fn overdue<I: Borrow<Instance>>(&self, instance: I) -> impl Future<Output = ()> + use<I> {
        let replaced = self.replaced(instance);
        async move {
            replaced.await;
            tokio::time::sleep(REPLACED_GRACE).await;
        }
    }

    /// Waits until the backend has given the client back, or has ended. `None`: the client is cut.
    async fn detach(
        &self,
        mut attached: Attached,
        pooled: &mut PooledSession,
    ) -> io::Result<Option<(std::net::TcpStream, DetachedSession)>> {
        pooled.note_backend(
            attached.backend.given.pid,
            Stay::Alone(attached.backend.shared_state.clone()),
        );
        pooled.pool_key.fingerprint = tokio::select! {
            biased;
            back = attached.supervise(pooled, &self.shutdown) => back,
            () = self.overdue(&pooled.notes.instance) => {
                if !attached.backend.shared_state.heads()?.outlook().can_move() {
                    CUT.increment();
                    tracing::info!("proxy.cut: the writer was replaced");
                    // The backend has it, too: closing our end would cut nothing.
                    return attached.client.shutdown(Shutdown::Both).map(|()| None);
                }
                attached.backend.given.kill()?;
                attached.backend.given.ended().await;
                None
            }
        };
        let detached_session = pooled.detach(&attached.backend.shared_state)?;
        if let Some(fingerprint) = pooled.pool_key.fingerprint {
            attached.slot.free(fingerprint, attached.backend);
        }
        Ok(Some((attached.client, detached_session)))
    }

    /// Keeps a client without a backend until it needs one, and attaches it to that. `None`: the client is closed.
    async fn keep(&self, mut kept: Detached, pooled: &mut PooledSession) -> Result<Option<Next>, StartupError> {
        let _counted = KEPT.hold();
        let found = loop {
            let can_move = kept.detached_session.heads().outlook().can_move();
            let receipt = tokio::select! {
                biased;
                interrupt = pooled.interrupted() => match interrupt {
                    Interrupt::Cancel(receipt) => receipt,
                    Interrupt::Terminate => return Ok(None),
                },
                () = self.must_return(pooled.notes.relayed.as_deref()), if can_move => break Some(Box::new(Found::Elsewhere)),
                () = self.shutdown.begun(), if can_move => break Some(Box::new(Found::Elsewhere)),
                () = pooled.placement.asked_to_move() => {
                    pooled.rebalance();
                    continue;
                }
                found = self.find_when_needed(&mut kept, pooled) => break found?,
            };
            boxed(kept.cancel(receipt, pooled)).await?;
        };
        match found {
            Some(found) => boxed(self.attach(kept, *found, pooled)).await,
            None => Ok(None),
        }
    }

    /// `None`: the session has ended instead. Cancel-safe.
    async fn find_when_needed(
        &self,
        kept: &mut Detached,
        pooled: &PooledSession,
    ) -> Result<Option<Box<Found>>, StartupError> {
        match kept.detached_session.heads().outlook() {
            Outlook::Over => return Ok(None),
            Outlook::Pinned { pin, .. } => {
                CLOSED_PINNED.add(pin as usize, 1);
                tracing::info!(reason = pin.name(), "proxy.close: its session cannot move");
                let text = format!(
                    "borealis: the server has ended, and this session cannot move: it {}",
                    pin.reason()
                );
                kept.close(
                    if pin == pg_session::PinReason::Crashed {
                        "57P02"
                    } else {
                        "57P01"
                    },
                    &text,
                );
                return Ok(None);
            }
            Outlook::Idle if kept.backlog.is_empty() => tokio::select! {
                biased;
                speaks = kept.speaks() => if !speaks? {
                    return Ok(None);
                },
                remote = boxed(self.host_of_idle(pooled)), if self.peers.exist() && pooled.notes.relayed.is_none() => {
                    return Ok(Some(Box::new(Found::Remote(remote))));
                }
            },
            Outlook::Idle | Outlook::Waiting { .. } => {}
        }
        let route_request = RouteRequest {
            startup: &pooled.notes.startup,
            pool_key: Some(&pooled.pool_key),
            may_be_superuser: pooled.notes.is_superuser,
            since: *kept.waiting_since.get_or_insert_with(Instant::now),
            instance: Some(pooled.notes.instance.clone()),
            declined: None,
            relayed: pooled.notes.relayed.as_deref(),
            has_backlog: !kept.backlog.is_empty(),
        };
        // Most clients are idle, and need no room for either.
        Ok(Some(Box::new(boxed(self.find(kept.client(), route_request)).await?)))
    }

    async fn attach(
        &self,
        mut kept: Detached,
        found: Found,
        pooled: &mut PooledSession,
    ) -> Result<Option<Next>, StartupError> {
        let (instance, slot, backend) = match found {
            Found::Free(instance, slot, free) => match NewGroup::at(&slot) {
                None => (instance, slot, Ok(free)),
                Some(new_group) => {
                    pooled.note_instance(instance.clone());
                    let sender = new_group.begin(slot, free, self.overdue(instance));
                    return Ok(Some(Next::MultiplexedClient(sender, kept)));
                }
            },
            Found::New(routed) => match routed.first {
                First::Wanted(wanted) => (routed.instance, routed.slot.expect("it has asked for one"), Err(wanted)),
                First::Answered(error) => {
                    kept.close_with(&error);
                    return Ok(None);
                }
            },
            Found::Invited(instance, sender) => {
                pooled.note_instance(instance);
                return Ok(Some(Next::MultiplexedClient(sender, kept)));
            }
            Found::Remote(remote) => return Ok(Some(Next::Forwarded(kept, remote))),
            Found::Elsewhere => {
                boxed(self.hand_on(kept, pooled)).await?;
                return Ok(None);
            }
            Found::Offered(..) => unreachable!("no backend began with the message of a returning client"),
            Found::Nothing(refusal) => {
                refused(refusal.reason);
                kept.close(refusal.reason.code(), &refusal.text);
                return Ok(None);
            }
        };
        pooled.note_instance(instance);
        let shared_state = backend
            .as_ref()
            .map_or_else(|_| SharedStateFile::new(), |free| Ok(free.shared_state.clone()))?;
        pooled.unpack(&kept.detached_session, &shared_state)?;
        Ok(Some(Next::Attached(match backend {
            Ok(free) => Attached::to_free(kept.take_client()?, slot, free).await,
            Err(new) => Attached::to_new(kept.take_client()?, slot, new, shared_state, None).await,
        })))
    }
}
