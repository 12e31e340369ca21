//! Both sides of the socket `DIR/run/NAME.global`.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use global_state::config::SILENCE_MAX;
use global_state::protocol::{Reply, Request};
use local_requests::Limits;
use local_requests::{listen, serve};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::{HEARTBEAT, MESSAGE_BYTES_MAX, MESSAGE_TIMEOUT, Mesh};
use crate::topology::Topology;

/// Each reader, each host's proxy and each other region keeps a connection. Further ones wait until one has ended.
const CONNECTIONS_MAX: usize = 512;
/// After this time a request is answered from the last record that was read.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps a reader's view current until the connection to the epoch holder fails.
pub(crate) async fn watch(socket: &Path, topology: &Topology) -> io::Result<!> {
    let mut stream = BufReader::new(UnixStream::connect(socket).await?);
    local_requests::send(&mut stream, &Request::Watch, MESSAGE_TIMEOUT).await?;
    loop {
        let reply: Reply = local_requests::receive(&mut stream, Limits::new(MESSAGE_BYTES_MAX, SILENCE_MAX)).await?;
        topology.global.replace(reply.map_err(io::Error::other)?);
        if topology.global.borrow().is_none() {
            return Err(io::Error::other("the cluster is standalone"));
        }
    }
}

impl Mesh {
    pub(super) async fn serve(self: Rc<Mesh>, socket: PathBuf) {
        let answer = |stream| self.clone().converse(stream);
        match listen(&socket) {
            Ok(listener) => {
                serve(
                    listener,
                    CONNECTIONS_MAX,
                    answer,
                    |error| tracing::debug!(%error, "global.answer"),
                )
                .await
            }
            Err(error) => tracing::error!(%error, "global.listen"),
        }
    }

    async fn converse(self: Rc<Mesh>, mut stream: UnixStream) -> io::Result<()> {
        let (requests, mut replies) = stream.split();
        let mut requests = BufReader::new(requests);
        let request = local_requests::receive(&mut requests, Limits::new(MESSAGE_BYTES_MAX, SILENCE_MAX)).await?;
        timeout(SILENCE_MAX, self.until(|| self.known.borrow().is_loaded.then_some(()))).await?;
        if request != Request::Watch {
            let refreshed = async { timeout(STORE_TIMEOUT, self.refresh()).await?.map_err(io::Error::other) };
            if let Err(error) = refreshed.await {
                tracing::debug!(%error, "global.read");
            }
        }
        let mut reply = async |reply: Reply| local_requests::send(&mut replies, &reply, MESSAGE_TIMEOUT).await;
        match request {
            Request::View => reply(Ok(self.view())).await,
            Request::Order(order) => reply(self.route(order).await.map(|()| self.view())).await,
            Request::Peer(region) => self.publish_to(&region, requests, replies).await,
            Request::Watch => loop {
                let mut changes = self.changes();
                reply(Ok(self.view())).await?;
                tokio::select! {
                    Ok(()) = changes.changed() => {}
                    () = sleep(2 * HEARTBEAT) => {}
                    _ = requests.read_u8() => return Ok(()),
                }
            },
        }
    }
}
