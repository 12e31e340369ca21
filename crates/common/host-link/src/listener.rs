//! A daemon's end of a direct service: it receives sockets from the gateway and performs their handshakes.

use std::io;
use std::path::Path;

use tokio::net::{TcpStream, UnixListener};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::link::{HANDSHAKE_TIMEOUT, HostLink};
use crate::pending::Pending;
use crate::refusal::{Refusal, log_failure};
use crate::route::{Route, Service};
use crate::stream::Stream;

const HANDSHAKES_MAX: usize = 1024;

/// The authorized connections to one service. Dropping it closes its socket.
pub struct Listener {
    accepted: mpsc::Receiver<Stream>,
    task: JoinHandle<()>,
}

impl HostLink {
    /// Listens on the Unix socket to which the gateway passes the connections for `service`.
    pub fn listen(&self, path: &Path, service: Service) -> io::Result<Listener> {
        let (sender, accepted) = mpsc::channel(HANDSHAKES_MAX);
        let task = tokio::spawn(serve(self.clone(), local_requests::listen(path)?, service, sender));
        Ok(Listener { accepted, task })
    }
}

impl Listener {
    /// Waits for the next connection. It is safe to cancel.
    pub async fn accept(&mut self) -> Stream {
        match self.accepted.recv().await {
            Some(stream) => stream,
            // The runtime is shutting down.
            None => std::future::pending().await,
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(link: HostLink, listener: UnixListener, service: Service, accepted: mpsc::Sender<Stream>) {
    let mut pending = Pending::new(HANDSHAKES_MAX);
    loop {
        let (route, socket) = local_requests::accept(|| receive(&listener, &service)).await;
        // A socket that its client has reset has no address any more.
        let Ok(source) = socket.peer_addr() else { continue };
        let (link, accepted) = (link.clone(), accepted.clone());
        let handshake = tokio::spawn(async move {
            match link.accept(socket, route).await {
                // If the listener was dropped, the connection is closed.
                Ok(stream) => drop(accepted.send(stream).await),
                Err(error) => log_failure(source.ip(), &error),
            }
        });
        pending.admit(source.ip(), handshake.abort_handle());
    }
}

async fn receive(listener: &UnixListener, service: &Service) -> io::Result<(Route, TcpStream)> {
    let (gateway, _) = listener.accept().await?;
    let (route, socket) = tokio::time::timeout(HANDSHAKE_TIMEOUT, Route::receive(gateway)).await??;
    match route.service == *service {
        true => Ok((route, socket)),
        false => Err(Refusal::Misrouted.into()),
    }
}
