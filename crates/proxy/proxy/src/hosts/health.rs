//! `/ready` and `/writer`, the HTTP checks for load balancers.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use telemetry::http::{self, Limits};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::peers::Peers;
use crate::access::Access;

/// The port of the main cluster once it spans hosts.
const DEFAULT_PORT: u16 = 5481;
const BIND_RETRY_PAUSE: Duration = Duration::from_secs(5);
const LIMITS: Limits = Limits {
    connections_max: 256,
    header_timeout: Duration::from_secs(2),
    connection_timeout: Duration::from_secs(10),
};

/// Serves the checks until it is dropped. Returns if this cluster has none.
pub(crate) async fn serve(
    configured: Option<u16>,
    is_main: bool,
    access: Arc<Access>,
    peers: Arc<Peers>,
    is_writer_blocked: watch::Receiver<bool>,
) {
    let mut topology = peers.network.topology.clone();
    let port = match configured {
        Some(port @ 1..) => port,
        None if is_main && topology.wait_for(Option::is_some).await.is_ok() => DEFAULT_PORT,
        _ => return,
    };
    let service = service_fn(move |request: Request<_>| {
        let (status, text) = answer(
            request.method(),
            request.uri().path(),
            *peers.is_public.borrow(),
            peers.has_writer() && !*is_writer_blocked.borrow(),
        );
        let mut response = Response::new(format!("{text}\n"));
        *response.status_mut() = status;
        std::future::ready(Ok::<_, !>(response))
    });
    let listeners = listen(&access, port).await.into_iter();
    let servers: JoinSet<_> = listeners
        .map(|listener| http::serve(listener, LIMITS, service.clone()))
        .collect();
    servers.join_all().await;
}

async fn listen(access: &Access, port: u16) -> Vec<TcpListener> {
    let mut is_reported = false;
    loop {
        let sockets = access
            .bind((Ipv4Addr::LOCALHOST, port).into())
            .map_err(std::io::Error::other);
        match sockets.and_then(|sockets| sockets.into_iter().map(TcpListener::from_std).collect()) {
            Ok(listeners) => return listeners,
            Err(error) if !is_reported => tracing::warn!(%error, "proxy.health: retrying until the port is free"),
            Err(_) => {}
        }
        is_reported = true;
        tokio::time::sleep(BIND_RETRY_PAUSE).await;
    }
}

fn answer(method: &Method, path: &str, is_ready: bool, has_writer: bool) -> (StatusCode, &'static str) {
    match path {
        // HAProxy sends OPTIONS by default.
        _ if ![Method::GET, Method::HEAD, Method::OPTIONS].contains(method) => {
            (StatusCode::METHOD_NOT_ALLOWED, "only GET, HEAD and OPTIONS are allowed")
        }
        "/ready" | "/writer" if !is_ready => (
            StatusCode::SERVICE_UNAVAILABLE,
            "this host is cut off, or lacks the endpoint role",
        ),
        "/writer" if !has_writer => (
            StatusCode::SERVICE_UNAVAILABLE,
            "the writer is not on this host, or cannot commit",
        ),
        "/ready" | "/writer" => (StatusCode::OK, "ok"),
        _ => (StatusCode::NOT_FOUND, "only /ready and /writer are served"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_that_is_cut_off_fails_both_checks() {
        let codes = |is_ready, has_writer| {
            ["/ready", "/writer", "/"].map(|path| answer(&Method::GET, path, is_ready, has_writer).0.as_u16())
        };
        assert_eq!(codes(true, true), [200, 200, 404]);
        assert_eq!(codes(true, false), [200, 503, 404]);
        assert_eq!(codes(false, true), [503, 503, 404]);
    }
}
