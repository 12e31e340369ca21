//! Relays the connections of other regions to the agent and to the clusters of global databases.
//!
//! Invariant: the first line that a daemon reads comes from the gateway, and names the region that it has authenticated.

use std::io;

use global_state::protocol::Request;
use host_link::{Refusal, Service, Stream};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;

use crate::metrics::FORWARDS;
use crate::state::Gateway;

/// Relays one connection until it ends or its peer is removed.
pub(crate) async fn relay(gateway: &Gateway, mut stream: Stream, service: &Service) -> io::Result<()> {
    let _permit = gateway.foreign.try_acquire().map_err(io::Error::other)?;
    let region = stream.peer().region().ok_or(Refusal::Misrouted)?.to_owned();
    let introduction = match service {
        Service::Global { .. } => serde_json::to_string(&Request::Peer(region))?,
        _ => serde_json::to_string(&region)?,
    };
    let path = gateway.routes.borrow().foreign.get(service).cloned();
    let mut daemon = UnixStream::connect(path.ok_or(io::ErrorKind::NotFound)?).await?;
    daemon.write_all((introduction + "\n").as_bytes()).await?;
    let _counted = FORWARDS.hold();
    tokio::select! {
        refusal = gateway.link.revocation(&stream) => Err(refusal.into()),
        relayed = tokio::io::copy_bidirectional(&mut stream, &mut daemon) => relayed.map(drop),
    }
}
