//! The endpoint's side of a client whose instance is on another host, or in another region.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use metadata_store::message::Instance;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::detached::report_termination;
use super::{Endpoint, Protocol};
use crate::boxed::boxed;
use crate::hosts::link::{Connection, Frame, read_chunk, unexpected};
use crate::hosts::mirror::{Effect, Mirror, Portable};
use crate::hosts::peers::{Tunnel, becomes};
use crate::hosts::regions::{Regions, foreign_region};
use crate::hosts::topology::{Contact, Liveness, Topology};
use crate::metrics::{FORWARDED, INTERRUPTED};
use crate::pooled_session::{Notes, PooledSession};
use crate::shutdown::TRANSACTION_GRACE;

/// How long the host of a replaced writer may take to return a client. It may not have learnt of the failover.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a sound proxy may take to learn that a new writer works. It polls that writer, and then tells its peers.
const NEWS_DELAY: Duration = Duration::from_millis(1500);
/// The pause before each attempt to bring an idle session to the host of its instance.
const IDLE_MOVE_PAUSE: Duration = Duration::from_millis(500);

/// An instance whose proxy has agreed to take a client.
pub(super) struct Remote {
    pub(super) instance: Instance,
    tunnel: Tunnel,
}

/// How a tunnel has ended.
enum End {
    Orderly(Option<Portable>),
    Failed(io::Error),
    /// An operator has ended the session.
    Terminated,
}

impl Endpoint {
    pub(super) async fn open_tunnel(&self, instance: &Instance) -> io::Result<Box<Remote>> {
        if self.is_of_db_proxy && crate::hosts::regions::foreign_region(&instance.name).is_some() {
            return Err(io::Error::other("another region does not know the rules of a DB proxy"));
        }
        let tunnel = boxed(self.peers.open(self.port, instance)).await?;
        Ok(Box::new(Remote {
            instance: instance.clone(),
            tunnel,
        }))
    }

    /// Returns once the instance of an idle session is on another host of this region, and that takes the session. Only there can its
    /// server list, count and terminate it.
    pub(super) async fn host_of_idle(&self, pooled: &PooledSession) -> Box<Remote> {
        loop {
            let instance = self.remote_instance_of(pooled).await;
            // A client that speaks meanwhile takes the usual way, and a host that refuses is not asked at once again.
            sleep(IDLE_MOVE_PAUSE).await;
            if self.instances().contains(&instance)
                && let Ok(remote) = self.open_tunnel(&instance).await
            {
                return remote;
            }
        }
    }

    /// Waits until the instance that would serve this session is on another host of this region.
    async fn remote_instance_of(&self, pooled: &PooledSession) -> Instance {
        let is_remote =
            |instance: &Instance| foreign_region(&instance.name).is_none() && self.peers.host_of(instance).is_some();
        let found = match &self.spread {
            Some(spread) if is_remote(&pooled.notes.instance) => spread.member(&pooled.notes.instance.name).await,
            Some(_) => None,
            None => {
                let mut writers = self.writer.clone();
                let writer = writers.wait_for(|writer| writer.as_ref().is_some_and(is_remote)).await;
                writer.ok().and_then(|writer| writer.clone())
            }
        };
        match found {
            Some(instance) => instance,
            None => std::future::pending().await,
        }
    }

    /// Forwards a client for as long as that instance serves it. `None`: it is to be closed.
    pub(super) async fn forward(
        &self,
        client: &mut TcpStream,
        state: Portable,
        mut remote: Remote,
    ) -> io::Result<Option<Portable>> {
        let (_counted, address, link) = (FORWARDED.hold(), client.peer_addr()?, &mut remote.tunnel.link);
        client.set_nodelay(true)?;
        rustix::net::sockopt::set_socket_keepalive(&*client, true)?;
        let connection = Connection {
            client: address,
            endpoint: client.local_addr()?,
            requires_tls: !address.ip().is_loopback() && !self.access.allows_plaintext,
            keeps_mysql_sessions: true,
        };
        let (mut mirror, mut output) = (Mirror::new(state), Vec::new());
        mirror
            .opening(connection, SystemTime::now())?
            .iter()
            .for_each(|frame| link.queue(frame));
        let state = match self.exchange(client, remote, &mut mirror, &mut output).await? {
            End::Orderly(state) => state,
            End::Terminated => {
                if let Some(Portable::Session { session, .. }) = mirror.recover().filter(|_| output.is_empty()) {
                    report_termination(client, &session);
                }
                return Ok(None);
            }
            End::Failed(error) => {
                let state = mirror.recover();
                tracing::info!(%error, client = %address, is_kept = state.is_some(), "proxy.forward");
                INTERRUPTED.add(usize::from(state.is_none()), 1);
                state
            }
        };
        client.write_all(&output).await?;
        Ok(state)
    }

    /// Copies both ways until the tunnel ends. `output` is what the client still has to get.
    async fn exchange(
        &self,
        client: &mut TcpStream,
        remote: Remote,
        mirror: &mut Mirror,
        output: &mut Vec<u8>,
    ) -> io::Result<End> {
        let Tunnel { mut link, mut contact } = remote.tunnel;
        let mut abandoned = pin!(self.abandoned(&remote.instance, contact.clone()));
        let placement = self.place(&remote.instance, None);
        let mut must_return = pin!(async {
            tokio::select! {
                () = self.shutdown.begun() => {}
                () = placement.asked_to_move() => {}
            }
        });
        let (mut from_client, mut to_client) = client.split();
        let (mut has_input_ended, mut is_recalled) = (false, false);
        let is_listed_here = self.protocol == Protocol::Postgresql && foreign_region(&remote.instance.name).is_some();
        let mut listed = None;
        loop {
            if let Some(notes) = mirror.notes().filter(|_| is_listed_here && listed.is_none()) {
                listed = Some(self.list_forwarded(notes, &remote.instance, from_client.peer_addr().ok())?);
            }
            // A request that stays in the client's socket can run on the next server.
            let is_heard = contact.borrow_and_update().liveness() == Liveness::Heard;
            let may_forward = is_heard && !has_input_ended && link.is_flushed() && mirror.has_room();
            tokio::select! {
                biased;
                Some(_) = async { Some(listed.as_ref()?.interrupted().await) } => return Ok(End::Terminated),
                written = to_client.write(output), if !output.is_empty() => *output = output.split_off(written?),
                frame = link.advance(output.is_empty()) => match frame {
                    Ok(Some(frame)) => match mirror.step(frame, SystemTime::now()).inspect_err(report)? {
                        Effect::Send(bytes) => *output = bytes,
                        Effect::End(state) => return Ok(End::Orderly(state)),
                    },
                    Ok(None) => {}
                    Err(error) => return Ok(End::Failed(error)),
                },
                reason = &mut abandoned => return Ok(End::Failed(io::Error::other(reason))),
                // Only a session can be handed on, so a login finishes first.
                () = &mut must_return, if !is_recalled && mirror.notes().is_some() => {
                    is_recalled = true;
                    link.queue(&Frame::Recall);
                }
                Ok(()) = contact.changed() => {}
                input = read_chunk(&mut from_client), if may_forward => match input {
                    Ok(bytes) if !bytes.is_empty() => {
                        mirror.note_input(&bytes);
                        link.queue(&Frame::Input(bytes));
                    }
                    // What a client has sent before a reset is still executed.
                    Ok(_) | Err(_) => {
                        has_input_ended = true;
                        link.queue(&Frame::InputEnd);
                    }
                },
            }
        }
    }

    /// Enters a session in this proxy's table, because `borealis clients` does not ask the proxies of other regions.
    fn list_forwarded(
        &self,
        notes: &[u8],
        instance: &Instance,
        address: Option<SocketAddr>,
    ) -> io::Result<PooledSession> {
        let mut notes = Notes::decode(notes).ok_or_else(unexpected)?;
        notes.instance = instance.clone();
        let listed = self.register(notes, address);
        listed.note_forwarded();
        Ok(listed)
    }

    /// Returns if a successor of the instance commits, and the instance's proxy does not reach it, as behind a broken link.
    async fn misses_failover(&self, instance: &Instance, mut contact: watch::Receiver<Contact>) -> Option<()> {
        let mut topology = foreign_region(&instance.name)
            .is_none()
            .then(|| self.peers.network.topology.clone())?;
        let has_successor = |topology: &Topology| {
            let latest = topology.latest_writer.as_ref();
            topology.reaches_working_writer && latest.is_some_and(|(_, writer)| writer.name != instance.name)
        };
        topology
            .wait_for(|now| now.as_ref().is_some_and(has_successor))
            .await
            .map(drop)
            .ok()?;
        sleep(NEWS_DELAY).await;
        contact.wait_for(|contact| !contact.reaches_writer).await.map(drop).ok()
    }

    /// Returns when the instance's proxy is no longer waited for, and why.
    async fn abandoned(&self, instance: &Instance, contact: watch::Receiver<Contact>) -> &'static str {
        let (mut writer, is_lost) = (self.writer.clone(), becomes(contact.clone(), Liveness::Lost));
        let is_writer = |writer: &Option<Instance>| writer.as_ref().is_none_or(|writer| writer.name == instance.name);
        let is_unfit = async {
            loop {
                let Some(spread) = &self.spread else {
                    if writer.wait_for(|writer| !is_writer(writer)).await.is_err() {
                        return;
                    }
                    tokio::select! {
                        Ok(_) = writer.wait_for(is_writer) => continue,
                        _ = timeout(RETURN_TIMEOUT, becomes(contact.clone(), Liveness::Silent)) => return,
                        Some(()) = self.misses_failover(instance, contact.clone()) => return,
                    }
                };
                spread.left(instance).await;
                becomes(contact.clone(), Liveness::Silent).await;
                if !spread.available().contains(instance) {
                    return;
                }
            }
        };
        let is_stopping = async {
            self.shutdown.begun().await;
            sleep(TRANSACTION_GRACE).await;
        };
        // The old primary may not know of the failover, and would acknowledge commits that are lost.
        let mut regions = self.peers.network.regions.clone();
        let failover_epoch = regions.borrow().as_ref().map(Regions::failover_epoch);
        let has_failed_over = regions.wait_for(|now| now.as_ref().map(Regions::failover_epoch) != failover_epoch);
        tokio::select! {
            Ok(_) = has_failed_over, if foreign_region(&instance.name).is_some() => "the instance's region is no longer the primary",
            () = is_lost => "the instance's host is silent",
            () = is_unfit => "the instance has left the endpoint, and its host has not returned the client",
            () = is_stopping => "the proxy is stopping",
        }
    }
}

fn report(error: &io::Error) {
    tracing::warn!(%error, "proxy.forward: closing the client");
}
