//! Disconnects the clients of an instance endpoint when a failover changes that instance's role.
//!
//! Aurora restarts both instances, and AWS's drivers notice the new roles only by that.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::pin::pin;

use super::Endpoint;
use crate::spread::Spread;

/// The role that the endpoint's instance had when this proxy began to serve a client.
pub(super) struct Role<'a> {
    spread: &'a Spread,
    is_reader: bool,
    client: OwnedFd,
}

impl Endpoint {
    /// `None` unless this is the endpoint of an instance of the AWS API.
    pub(super) fn role(&self, client: impl AsFd) -> io::Result<Option<Role<'_>>> {
        let Some((spread, Some(is_reader))) = self.spread.as_ref().map(|spread| (spread, spread.is_of_reader())) else {
            return Ok(None);
        };
        Ok(Some(Role {
            spread,
            is_reader,
            client: client.as_fd().try_clone_to_owned()?,
        }))
    }
}

impl Role<'_> {
    /// Runs `serving` to its end, and disconnects the client if the role changes before that.
    pub(super) async fn serve<F: Future>(self, serving: F) -> F::Output {
        let mut serving = pin!(serving);
        tokio::select! {
            biased;
            () = self.spread.changed_role(self.is_reader) => {}
            served = &mut serving => return served,
        }
        // It fails only if the client has left. The session then ends in the same way.
        let _ = rustix::net::shutdown(self.client, rustix::net::Shutdown::Both);
        serving.await
    }
}
