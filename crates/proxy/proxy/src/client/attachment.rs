//! A client is attached to a backend, detached when that is gone or wanted by others, and attached to the next one.
//!
//! Invariant: at most one backend has a client. The endpoint takes it back only when the backend has said so or has ended, and kills one
//! that could wake up.

use std::borrow::Borrow;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::time::Duration;

use metadata_store::message::Instance;
use pg_session::{DetachedSession, Outlook};
use rustix::process::Signal;
use tokio::net::TcpStream;
use wire_format::handover::PoolRequest;

use super::Endpoint;
use super::detached::Detached;
use super::multiplexing::{self, NewGroup};
use super::routing::{Found, RouteRequest};
use crate::backend::First;
use crate::handover::{Login, PooledBackend, Rejoined, Wanted};
use crate::metrics::{CLOSED_PINNED, CUT, KEPT, MOVED, refused};
use crate::pool::{GroupSender, PoolSlot, Whereabouts};
use crate::pooled_session::{Notes, PooledSession};
use crate::sessions::{Interrupt, Stay};
use crate::shared_state_file::SharedStateFile;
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
    async fn supervise(&mut self, pooled: &PooledSession) -> Option<u64> {
        loop {
            let interrupt = tokio::select! {
                biased;
                back = self.back() => return back,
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
    async fn back(&mut self) -> Option<u64> {
        while !self.is_recalled {
            tokio::select! {
                biased;
                back = self.backend.given.returned() => return back,
                time_slice = self.slot.wanted() => self.backend.given.say(PoolRequest::Recall(time_slice).encode(), &[]).await,
            }
            self.is_recalled = true;
        }
        self.backend.given.returned().await
    }
}

/// Where a client goes that was kept.
enum Next {
    Attached(Attached),
    MultiplexedClient(GroupSender, std::net::TcpStream, DetachedSession),
}

impl Next {
    fn member(sender: GroupSender, kept: &mut Detached) -> io::Result<Next> {
        Ok(Next::MultiplexedClient(
            sender,
            kept.take_client()?,
            std::mem::take(&mut kept.detached_session),
        ))
    }
}

impl Endpoint {
    /// Enters a client of this endpoint in the table of sessions.
    pub(super) fn register(&self, notes: Notes, client: &std::net::TcpStream) -> PooledSession {
        PooledSession::new(
            notes,
            client.peer_addr().ok(),
            self.spread.is_none(),
            &self.handovers.pooled_sessions,
        )
    }

    /// Goes on with a client that an earlier proxy has attached.
    pub(crate) async fn rejoin(&self, rejoined: Rejoined) -> Result<(), StartupError> {
        let Rejoined { client, mut backend } = rejoined;
        let pools = self
            .pools
            .as_ref()
            .ok_or_else(|| io::Error::other("clients are no longer attached to backends"))?;
        let pooled = self.register(Notes::on(&backend.shared_state)?, &client);
        let slot = pools.of(&pooled.notes.instance).slot(pooled.pool_key.clone());
        pooled.note_backend(backend.given.pid, Stay::Alone(backend.shared_state.clone()));
        // Either way the next step finds out whether it has ended.
        let _ = tokio::time::timeout(REJOIN_GRACE, backend.given.ended()).await;
        self.watch(Attached::new(client, slot, backend), pooled).await
    }

    /// Serves a client that was given to this backend to its end, over as many backends as it takes.
    pub(super) async fn watch(&self, attached: Attached, mut pooled: PooledSession) -> Result<(), StartupError> {
        let mut back = self.detach(attached, &mut pooled).await?;
        while let Some((client, detached_session)) = back {
            let Some(next) = self
                .keep(TcpStream::from_std(client)?, detached_session, &mut pooled)
                .await?
            else {
                break;
            };
            MOVED.increment();
            let attached = match next {
                Next::Attached(attached) => attached,
                Next::MultiplexedClient(sender, client, detached_session) => {
                    let Some((client, same, whereabouts)) =
                        multiplexing::attend(sender, client, pooled, detached_session).await
                    else {
                        break;
                    };
                    pooled = same;
                    match whereabouts {
                        Whereabouts::Attached(slot, backend, is_recalled) => Attached {
                            is_recalled,
                            ..Attached::new(client, slot, backend)
                        },
                        Whereabouts::Kept(detached_session) => {
                            back = Some((client, detached_session));
                            continue;
                        }
                    }
                }
            };
            back = self.detach(attached, &mut pooled).await?;
        }
        Ok(())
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
            back = attached.supervise(pooled) => back,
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
    async fn keep(
        &self,
        client: TcpStream,
        detached_session: DetachedSession,
        pooled: &mut PooledSession,
    ) -> Result<Option<Next>, StartupError> {
        let (mut kept, _counted) = (Detached::new(client, detached_session), KEPT.hold());
        let found = loop {
            let receipt = tokio::select! {
                biased;
                interrupt = pooled.interrupted() => match interrupt {
                    Interrupt::Cancel(receipt) => receipt,
                    Interrupt::Terminate => return Ok(None),
                },
                found = self.find_when_needed(&mut kept, pooled) => break found?,
            };
            Box::pin(kept.cancel(receipt, pooled)).await?;
        };
        match found {
            Some(found) => Box::pin(self.attach(kept, *found, pooled)).await,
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
                kept.close("57P01", &text);
                return Ok(None);
            }
            Outlook::Idle if !kept.speaks().await? => return Ok(None),
            Outlook::Idle | Outlook::Waiting { .. } => {}
        }
        let route_request = RouteRequest {
            startup: &pooled.notes.startup,
            pool_key: Some(&pooled.pool_key),
            may_be_superuser: pooled.notes.is_superuser,
            instance: Some(pooled.notes.instance.clone()),
            declined: None,
        };
        // Most clients are idle, and need no room for either.
        Ok(Some(Box::new(Box::pin(self.find(kept.client(), route_request)).await?)))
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
                    return Ok(Some(Next::member(sender, &mut kept)?));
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
                return Ok(Some(Next::member(sender, &mut kept)?));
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
