//! The endpoint's side of a client whose instance is on another host.

use std::io;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use metadata_store::message::Instance;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Endpoint;
use crate::boxed::boxed;
use crate::hosts::link::{Connection, Frame, read_chunk};
use crate::hosts::mirror::{Effect, Mirror, Portable};
use crate::hosts::peers::{Tunnel, becomes};
use crate::hosts::topology::{Contact, Liveness};
use crate::metrics::{FORWARDED, INTERRUPTED};
use crate::shutdown::TRANSACTION_GRACE;

/// How long the host of a replaced writer may take to return a client. It may not have learnt of the failover.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5);

/// An instance whose proxy has agreed to take a client.
pub(super) struct Remote {
    pub(super) instance: Instance,
    tunnel: Tunnel,
}

/// How a tunnel has ended.
enum End {
    Orderly(Option<Portable>),
    Failed(io::Error),
}

impl Endpoint {
    pub(super) async fn open_tunnel(&self, instance: &Instance) -> io::Result<Box<Remote>> {
        let tunnel = boxed(self.peers.open(self.port, instance)).await?;
        Ok(Box::new(Remote {
            instance: instance.clone(),
            tunnel,
        }))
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
        };
        let (session, input) = match &state {
            Portable::New(message) => (Vec::new(), message),
            Portable::Session { notes, session, input } => {
                link.queue(&Frame::Notes(notes.clone()));
                (session.encode(SystemTime::now())?, input)
            }
        };
        link.queue(&Frame::Begin { connection, session });
        link.queue(&Frame::Input(input.clone()));
        let (mut mirror, mut output) = (Mirror::new(state), Vec::new());
        let state = match self.exchange(client, remote, &mut mirror, &mut output).await? {
            End::Orderly(state) => state,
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
        loop {
            // A request that stays in the client's socket can run on the next server.
            let is_heard = contact.borrow_and_update().liveness() == Liveness::Heard;
            let may_forward = is_heard && !has_input_ended && link.is_flushed() && mirror.has_room();
            tokio::select! {
                biased;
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
                () = &mut must_return, if !is_recalled && mirror.has_session() => {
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
        tokio::select! {
            () = is_lost => "the instance's host is silent",
            () = is_unfit => "the instance has left the endpoint, and its host has not returned the client",
            () = is_stopping => "the proxy is stopping",
        }
    }
}

fn report(error: &io::Error) {
    tracing::warn!(%error, "proxy.forward: closing the client");
}
