//! Accepts connections, and serves HTTP/1.1 over TLS on each.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use cluster_records::layout::Layout;
use cluster_records::network::Network;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::spawn_local;
use tokio_rustls::TlsAcceptor;
use tower_service::Service;

use crate::config::{CONNECTIONS_MAX, HANDSHAKE_TIMEOUT, HEAD_BYTES_MAX, REQUEST_TIMEOUT};
use crate::sockets::Sockets;
use crate::{audit, certificate, metrics};

struct Server {
    network: Network,
    tls: TlsAcceptor,
    router: Router,
    slots: Arc<Semaphore>,
}

/// Serves the sockets until the process ends.
pub(crate) fn start(home: &Layout, sockets: Sockets, router: Router) -> Result<()> {
    let server = Rc::new(Server {
        network: sockets.network,
        tls: certificate::acceptor(home)?,
        router,
        slots: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
    });
    for listener in sockets.listeners {
        listener.set_nonblocking(true)?;
        spawn_local(Rc::clone(&server).accept(TcpListener::from_std(listener)?));
    }
    Ok(())
}

impl Server {
    async fn accept(self: Rc<Server>, listener: TcpListener) {
        while let Ok(slot) = Arc::clone(&self.slots).acquire_owned().await {
            match local_requests::accept(|| listener.accept()).await {
                (stream, peer) if self.admits(peer.ip().to_canonical()) => {
                    let server = Rc::clone(&self);
                    spawn_local(async move {
                        let _held = (slot, metrics::CONNECTIONS.hold());
                        if let Err(error) = server.serve(stream, peer.ip().to_canonical()).await {
                            tracing::debug!(%peer, "connection.closed: {error:#}");
                        }
                    });
                }
                (_, peer) => {
                    metrics::DENIED.increment();
                    audit::record_refusal(peer.ip().to_canonical(), None, "the address is not allowed");
                }
            }
        }
    }

    fn admits(&self, peer: IpAddr) -> bool {
        peer.is_loopback() || self.network.allow.iter().any(|allowed| allowed.contains(&peer))
    }

    /// Each request gets the client's address as an extension.
    async fn serve(&self, stream: TcpStream, client: IpAddr) -> Result<()> {
        stream.set_nodelay(true)?;
        let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, self.tls.accept(stream)).await??;
        let service = service_fn(|mut request: hyper::Request<hyper::body::Incoming>| {
            request.extensions_mut().insert(client);
            self.router.clone().call(request)
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(REQUEST_TIMEOUT)
            .max_buf_size(HEAD_BYTES_MAX);
        Ok(http.serve_connection(TokioIo::new(stream), service).await?)
    }
}
