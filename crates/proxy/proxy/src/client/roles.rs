//! What an endpoint's clients may do, and their disconnection when that changes.
//!
//! A failover changes the role of an instance endpoint. Aurora restarts both instances, and AWS's drivers notice the new roles only by
//! that. The reader endpoint of a cluster without readers has sessions that can write, and those must not outlast that state.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::pin::pin;

use super::Endpoint;
use crate::access::Access;
use crate::spread::Spread;

/// The role in which this proxy began to serve a client.
pub(super) struct Role<'a> {
    kind: Kind<'a>,
    client: OwnedFd,
}

enum Kind<'a> {
    /// The endpoint of an instance of the AWS API, and whether that is a reader.
    Instance(&'a Spread, bool),
    /// The reader endpoint of a cluster without readers.
    WithoutReaders(&'a Spread),
    /// The endpoint with this port stands in at this address of a reader endpoint that does not exist yet.
    StandIn(&'a Access, u16, SocketAddr),
}

impl Endpoint {
    /// Whether its sessions may only read, on any instance.
    pub(super) fn is_read_only(&self) -> bool {
        self.spread.as_ref().and_then(Spread::is_read_only) == Some(true)
    }

    /// `None` if no change of a role concerns this client.
    pub(super) fn role(&self, client: impl AsFd) -> io::Result<Option<Role<'_>>> {
        let kind = match &self.spread {
            Some(spread) if spread.is_read_only() == Some(false) => Some(Kind::WithoutReaders(spread)),
            Some(spread) => spread.is_of_reader().map(|is_reader| Kind::Instance(spread, is_reader)),
            None => SocketAddr::try_from(rustix::net::getsockname(&client)?)
                .ok()
                .filter(|local| self.access.is_of_readers(*local))
                .map(|local| Kind::StandIn(&self.access, self.port, local)),
        };
        let Some(kind) = kind else { return Ok(None) };
        let client = client.as_fd().try_clone_to_owned()?;
        Ok(Some(Role { kind, client }))
    }
}

impl Kind<'_> {
    async fn ended(&self) {
        match *self {
            Kind::Instance(spread, is_reader) => spread.changed_role(is_reader).await,
            Kind::WithoutReaders(spread) => spread.became_read_only().await,
            Kind::StandIn(access, port, local) => {
                let mut admission = access.admission.subscribe();
                while !access.endpoint_at(local).is_ok_and(|now| now != port) {
                    admission.changed().await.expect("the sender is borrowed");
                }
            }
        }
    }
}

impl Role<'_> {
    /// Runs `serving` to its end, and disconnects the client if the role changes before that.
    pub(super) async fn serve<F: Future>(self, serving: F) -> F::Output {
        let mut serving = pin!(serving);
        tokio::select! {
            biased;
            () = self.kind.ended() => {}
            served = &mut serving => return served,
        }
        // It fails only if the client has left. The session then ends in the same way.
        let _ = rustix::net::shutdown(self.client, rustix::net::Shutdown::Both);
        serving.await
    }
}
