//! Disconnects the clients of an instance endpoint when a failover changes that instance's role.
//!
//! Aurora restarts both instances, and AWS's drivers notice the new roles only by that.

use std::os::fd::AsFd;

use tokio::net::TcpStream;

use super::Endpoint;
use crate::boxed::boxed;
use crate::spread::Spread;
use crate::startup::StartupError;

impl Endpoint {
    /// Serves a client for as long as the endpoint's instance keeps this role.
    pub(super) async fn serve_in_role(
        &self,
        spread: &Spread,
        is_reader: bool,
        client: TcpStream,
        has_place: bool,
    ) -> Result<(), StartupError> {
        let socket = client.as_fd().try_clone_to_owned()?;
        let mut serving = boxed(self.serve_from(client, has_place, None));
        tokio::select! {
            biased;
            () = spread.changed_role(is_reader) => {}
            served = &mut serving => return served,
        }
        // It fails only if the client has left. The session then ends in the same way.
        let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Both);
        serving.await
    }
}
