//! An HTTP/1.1 server with limits on connections, request size and time. `hyper` implements the protocol.
//!
//! The server accepts any `hyper` service. The metrics endpoint is one, and a `tower` service such as an `axum` router can be
//! adapted with `hyper_util::service::TowerToHyperService`. Each connection serves one request.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// The size limit of the request line and the header fields together. A larger request gets status 431.
pub const HEADER_BYTES_MAX: usize = 8 << 10;

/// The resources that clients may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of open connections. Further connections are closed without a response.
    pub connections_max: usize,
    /// The time in which a client must send the request line and the header fields.
    pub header_timeout: Duration,
    /// The time after which a connection is closed in any state.
    pub connection_timeout: Duration,
}

/// Accepts connections until the future is dropped, and serves each in a task of its own.
pub async fn serve<S, B>(listener: TcpListener, limits: Limits, service: S) -> !
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = !, Future: Send> + Clone + Send + 'static,
    B: Body<Data: Send, Error: std::error::Error + Send + Sync> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(limits.connections_max));
    loop {
        let (stream, _) = local_requests::accept(|| listener.accept()).await;
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            continue;
        };
        let service = service.clone();
        tokio::spawn(async move {
            if let Err(error) = serve_connection(stream, limits, service).await {
                tracing::debug!(%error, "http.serve");
            }
            drop(permit);
        });
    }
}

pub(crate) async fn serve_connection<T, S, B>(stream: T, limits: Limits, service: S) -> io::Result<()>
where
    T: AsyncRead + AsyncWrite + Unpin,
    S: Service<Request<Incoming>, Response = Response<B>, Error = !>,
    B: Body<Error: std::error::Error + Send + Sync> + 'static,
{
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_buf_size(HEADER_BYTES_MAX)
        .keep_alive(false)
        // Clients such as `nc` close their side as soon as they have sent the request.
        .half_close(true)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    let served = tokio::time::timeout(limits.connection_timeout, connection).await?;
    served.map_err(io::Error::other)
}
