//! Connections that arrive at the gateway's port.

use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;

use host_link::{HANDSHAKE_TIMEOUT, Pending, Refusal, Route, Service, Stream, join, message};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::task::spawn_local;
use tokio::time::timeout;

use crate::config::{JOIN_BYTES_MAX, JOIN_TIMEOUT};
use crate::metrics::{EVICTED, PASSED, REFUSED};
use crate::routes::Target;
use crate::state::Gateway;
use crate::{foreign, tunnel};

pub(crate) async fn serve(gateway: Rc<Gateway>, listener: TcpListener) {
    loop {
        let (socket, source) = local_requests::accept(|| listener.accept()).await;
        spawn_unauthenticated(
            &gateway.handshakes,
            source.ip(),
            dispatch(gateway.clone(), socket, source.ip()),
        );
        // A burst of new connections must not hold up the established ones.
        tokio::task::yield_now().await;
    }
}

fn spawn_unauthenticated(
    pending: &RefCell<Pending>,
    source: IpAddr,
    work: impl Future<Output = io::Result<()>> + 'static,
) {
    let task = spawn_local(async move {
        if let Err(error) = work.await {
            REFUSED.increment();
            host_link::log_failure(source, &error);
        }
    });
    if pending.borrow_mut().admit(source, task.abort_handle()) {
        EVICTED.increment();
    }
}

async fn dispatch(gateway: Rc<Gateway>, mut socket: TcpStream, source: IpAddr) -> io::Result<()> {
    let route = timeout(HANDSHAKE_TIMEOUT, Route::read(&mut socket)).await??;
    // A client that is silent after its route gets no further than this.
    if timeout(HANDSHAKE_TIMEOUT, socket.peek(&mut [0])).await?? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    match route.service.clone() {
        // Volume recovery would learn of log that only this host has, and could never copy it.
        Service::Storage { .. } if is_over_lossy_link(&gateway, source) => {
            tracing::debug!(%source, "connection.refuse: the link is lossy")
        }
        Service::Storage { .. } | Service::Proxy { .. } => match pass(&gateway, socket, &route).await {
            Ok(()) => PASSED.increment(),
            // The daemon is not running, which `status` reports.
            Err(error) => tracing::debug!(service = ?route.service, %error, "connection.pass"),
        },
        Service::Join => spawn_unauthenticated(&gateway.joins, source, relay_join(gateway.clone(), socket)),
        service @ (Service::Tunnel | Service::Heartbeat | Service::Global { .. } | Service::Region) => {
            let stream = gateway.link.accept(socket, route).await?;
            spawn_local(async move {
                let served = match stream.peer().region() {
                    Some(_) => foreign::relay(&gateway, stream, &service).await,
                    None => serve_member(&gateway, stream, &service, source).await,
                };
                if let Err(error) = served {
                    tracing::debug!(%source, %error, "connection.end");
                }
            });
        }
    }
    Ok(())
}

/// The certificate is not known yet, and several hosts may share an address.
fn is_over_lossy_link(gateway: &Gateway, source: IpAddr) -> bool {
    let peers = gateway.peers.borrow();
    let mut candidates = peers
        .values()
        .filter(|peer| peer.source.get() == Some(source))
        .peekable();
    candidates.peek().is_some() && candidates.all(|peer| peer.is_lossy())
}

async fn pass(gateway: &Gateway, socket: TcpStream, route: &Route) -> io::Result<()> {
    let path = gateway.routes.borrow().direct.get(&route.service).cloned();
    route.pass(socket, &path.ok_or(io::ErrorKind::NotFound)?).await
}

async fn serve_member(gateway: &Gateway, mut stream: Stream, service: &Service, source: IpAddr) -> io::Result<()> {
    let host = &stream.peer().host;
    let peer = gateway.peers.borrow().get(host).cloned();
    let peer = peer.ok_or_else(|| Refusal::NotMember(host.clone()))?;
    peer.source.set(Some(source));
    let _permit = peer.incoming.try_acquire().map_err(io::Error::other)?;
    if *service == Service::Tunnel {
        return peer.while_reachable(serve_tunnel(gateway, stream)).await;
    }
    // This connection outlives a break of our own heartbeats. Otherwise two gateways would keep disconnecting each other.
    let mut sink = tokio::io::sink();
    tokio::select! {
        copied = peer.while_member(tokio::io::copy(&mut stream, &mut sink)) => copied.map(drop),
        // The other gateway then gives up its tunnels too, whose ends wait behind lost packets.
        () = peer.lossy.notified() => Ok(()),
    }
}

async fn serve_tunnel(gateway: &Gateway, mut tunnel: Stream) -> io::Result<()> {
    tunnel.set_user_timeout(None)?;
    loop {
        let target: Target = message::read(&mut tunnel).await?;
        let path = gateway.routes.borrow().local.get(&target).cloned();
        let connect = async { UnixStream::connect(path.ok_or(io::ErrorKind::NotFound)?).await };
        match connect.await {
            Ok(socket) => tunnel::relay(&mut tunnel, socket).await?,
            Err(error) => {
                tracing::debug!(socket = target.socket, %error, "forward.deliver");
                tunnel::decline(&mut tunnel).await?;
            }
        }
    }
}

async fn relay_join(gateway: Rc<Gateway>, socket: TcpStream) -> io::Result<()> {
    let (requests, mut answers) = tokio::io::split(join::accept(&gateway.link, socket).await?);
    let mut requests = BufReader::new(requests.take(JOIN_BYTES_MAX));
    // The agent does not see a client that stays silent.
    timeout(HANDSHAKE_TIMEOUT, requests.fill_buf()).await??;
    let (mut from_agent, mut to_agent) = UnixStream::connect(&gateway.join_socket).await?.into_split();
    let answer = async {
        tokio::io::copy(&mut from_agent, &mut answers).await?;
        answers.shutdown().await
    };
    tokio::select! {
        biased;
        answered = timeout(JOIN_TIMEOUT, answer) => answered?,
        // The client has left, or has sent too much.
        sent = tokio::io::copy_buf(&mut requests, &mut to_agent) => sent.map(drop),
    }
}
