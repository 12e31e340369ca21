//! The metrics endpoint: `GET /metrics` on a loopback address.
//!
//! The endpoint has no authentication, so any local process can read the metrics.

use std::net::SocketAddr;
use std::time::Duration;

use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::process::{self, PROCESS};
use super::{Scrape, Table, exposition};
use crate::http::{self, Limits};

const LIMITS: Limits = Limits {
    connections_max: 8,
    header_timeout: Duration::from_secs(5),
    connection_timeout: Duration::from_secs(10),
};
/// The pause after the address could not be bound.
const BIND_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The media type of Prometheus' text format.
const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The queue through which connections ask the task that owns the daemon's state for the current metrics.
type Scrapes = mpsc::Sender<oneshot::Sender<String>>;

/// An address on which metrics must not be served.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("metrics are served on loopback only, and {0} is not a loopback address with a port")]
pub struct AddressError(String);

/// Parses the address of a metrics endpoint, such as `127.0.0.1:15001`.
pub fn address(text: &str) -> Result<SocketAddr, AddressError> {
    let address: Option<SocketAddr> = text.parse().ok();
    let loopback = address.filter(|address| address.ip().is_loopback());
    loopback.ok_or_else(|| AddressError(text.to_owned()))
}

/// Serves the metrics of `table` and of the process until the future is dropped. Without an address it only waits.
///
/// `look_up` runs in the task that polls this future, so it may read state that belongs to that thread. If the address is in
/// use, binding is retried, because a daemon must not fail for lack of monitoring.
pub async fn serve(address: Option<SocketAddr>, table: &'static Table, look_up: impl Fn(&mut Scrape)) -> ! {
    let Some(address) = address else {
        std::future::pending().await
    };
    let listener = listen(address).await;
    let (scrapes, mut requested): (Scrapes, _) = mpsc::channel(LIMITS.connections_max);
    let service = service_fn(move |request| respond(request, scrapes.clone()));
    let mut server = std::pin::pin!(http::serve(listener, LIMITS, service));
    loop {
        tokio::select! {
            never = &mut server => never,
            Some(reply) = requested.recv() => {
                let text = exposition(&[table, PROCESS], |scrape| {
                    process::look_up(scrape);
                    look_up(scrape);
                });
                // The client may have disconnected.
                let _ = reply.send(text);
            }
        }
    }
}

async fn listen(address: SocketAddr) -> TcpListener {
    let mut reported = false;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return listener,
            Err(error) if !reported => {
                tracing::warn!(%address, %error, "metrics.listen: retrying until the address is free");
                reported = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(BIND_RETRY_PAUSE).await;
    }
}

async fn respond(request: Request<hyper::body::Incoming>, scrapes: Scrapes) -> Result<Response<String>, !> {
    let (status, body) = if request.uri().authority().is_some() {
        (
            StatusCode::BAD_REQUEST,
            "the request target must be a path\n".to_owned(),
        )
    } else if request.uri().path() != "/metrics" {
        (StatusCode::NOT_FOUND, "only /metrics is served\n".to_owned())
    } else if request.method() != Method::GET {
        (StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed\n".to_owned())
    } else if let Some(text) = scrape(&scrapes).await {
        (StatusCode::OK, text)
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "the process is shutting down\n".to_owned(),
        )
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(TEXT_FORMAT));
    headers.insert(ALLOW, HeaderValue::from_static("GET"));
    Ok(response)
}

/// Returns `None` if the future of [`serve`] has been dropped.
async fn scrape(scrapes: &Scrapes) -> Option<String> {
    let (reply, text) = oneshot::channel();
    scrapes.send(reply).await.ok()?;
    text.await.ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;
    use crate::http::HEADER_BYTES_MAX;
    use crate::metrics::Sampled;

    crate::metrics! {
        /// The metrics of this test.
        TEST;
        /// Scrapes so far.
        QUESTIONS: Sampled = Sampled::gauge("test_questions", &[]);
    }

    /// Sends the parts over one connection in memory and closes it. Returns the status of the response, if there is one.
    fn status_of(parts: &[&[u8]]) -> Option<u16> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let (mut client, server) = tokio::io::duplex(4 * HEADER_BYTES_MAX);
            let (scrapes, mut requested): (Scrapes, _) = mpsc::channel(1);
            tokio::spawn(async move { requested.recv().await.map(|reply| reply.send(String::new())) });
            let service = service_fn(move |request| respond(request, scrapes.clone()));
            let mut response = String::new();
            let exchange = async {
                for part in parts {
                    client.write_all(part).await.expect("the request is sent");
                    tokio::task::yield_now().await;
                }
                client.shutdown().await.expect("the request ends");
                client.read_to_string(&mut response).await.expect("a response");
            };
            // The server reports a malformed request as an error, after it has responded.
            let (_served, ()) = tokio::join!(http::serve_connection(server, LIMITS, service), exchange);
            response
                .split(' ')
                .nth(1)
                .map(|status| status.parse().expect("a status"))
        })
    }

    #[test]
    fn a_request_for_the_metrics_is_understood_however_it_is_cut() {
        let request = b"GET /metrics?name=x HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\n\r\n";
        for cut in 0..request.len() {
            assert_eq!(status_of(&[&request[..cut]]), None, "{cut} bytes");
            assert_eq!(status_of(&[&request[..cut], &request[cut..]]), Some(200), "{cut} bytes");
        }
        assert_eq!(status_of(&[b"GET /metrics HTTP/1.0\r\n\r\n"]), Some(200));
    }

    #[test]
    fn everything_else_is_refused() {
        let check = |request: &[u8], expected: u16| {
            assert_eq!(
                status_of(&[request]),
                Some(expected),
                "{}",
                String::from_utf8_lossy(request)
            );
        };
        check(b"GET / HTTP/1.1\r\n\r\n", 404);
        check(b"GET /metrics/../x HTTP/1.1\r\n\r\n", 404);
        check(b"POST /metrics HTTP/1.1\r\n\r\n", 405);
        check(b"GET /metrics\r\n\r\n", 400);
        check(b"GET  /metrics HTTP/1.1\r\n\r\n", 400);
        check(b"GET http://x/metrics HTTP/1.1\r\n\r\n", 400);
        check(b"GET /metrics HTTP/2\r\n\r\n", 400);
        check(b"GET /metrics HTTP/1.1\r\nno field\r\n\r\n", 400);
        check(b"GET /metrics HTTP/1.1\r\n: empty\r\n\r\n", 400);
        check(b"GET /metrics HTTP/1.1\r\nfolded: 1\r\n 2\r\n\r\n", 400);
        check(b"GET /\xff HTTP/1.1\r\n\r\n", 400);
        check(&[b'a'; HEADER_BYTES_MAX], 431);
        let mut long = vec![b'a'; HEADER_BYTES_MAX + 1];
        long.extend_from_slice(b"\r\n\r\n");
        check(&long, 431);
        // Empty lines before a request are ignored (RFC 9112, section 2.2), so this is not yet a request.
        assert_eq!(status_of(&[b"\r\n\r\n"]), None);
    }

    #[tokio::test]
    async fn a_silent_client_is_disconnected() {
        let limits = Limits {
            header_timeout: Duration::from_millis(1),
            connection_timeout: Duration::from_secs(60),
            ..LIMITS
        };
        let (_client, server) = tokio::io::duplex(HEADER_BYTES_MAX);
        let (scrapes, _requested) = mpsc::channel(1);
        let service = service_fn(move |request| respond(request, scrapes.clone()));
        let error = http::serve_connection(server, limits, service)
            .await
            .expect_err("a timeout");
        assert!(error.downcast::<hyper::Error>().is_ok_and(|error| error.is_timeout()));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            status_of(&[&bytes]);
        }

        #[test]
        fn requests_that_are_almost_right_never_panic(text in "(GET|PUT)? ?/?[a-z/?]{0,9} HTTP/1.[01](\r\n[a-z:]{0,4}){0,3}\r\n\r\n") {
            status_of(&[text.as_bytes()]);
        }
    }

    #[test]
    fn only_loopback_is_served_on() {
        assert!(address("127.0.0.1:9000").is_ok() && address("[::1]:9000").is_ok());
        for refused in [
            "0.0.0.0:9000",
            "192.0.2.1:9000",
            "[::]:9000",
            "localhost:9000",
            "127.0.0.1",
            "",
        ] {
            let error = address(refused).expect_err(refused).to_string();
            assert!(error.contains("loopback"), "{error}");
        }
    }

    async fn answer(address: SocketAddr, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        stream.write_all(request).await.expect("sent");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("an answer");
        text
    }

    #[tokio::test]
    async fn metrics_are_served_once_the_address_is_free_and_beside_silent_clients() {
        // This socket does not listen. A child that another test forks may keep it open, and must accept no connection.
        let occupant = TcpSocket::new_v4().expect("a socket");
        occupant.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let address = occupant.local_addr().expect("its address");
        let looked_up = std::cell::Cell::new(0);
        let look_up = |scrape: &mut Scrape| {
            looked_up.set(looked_up.get() + 1);
            scrape.set(&QUESTIONS, &[], looked_up.get());
        };
        let serving = serve(Some(address), TEST, look_up);
        let asking = async {
            drop(occupant);
            while TcpStream::connect(address).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let text = answer(address, b"GET /metrics HTTP/1.1\r\n\r\n").await;
            assert!(text.starts_with("HTTP/1.1 200 OK\r\n"), "{text}");
            let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
            assert!(head.contains(&format!("Content-Length: {}", body.len())), "{head}");
            assert!(
                body.contains("test_questions 1\n") && body.contains("process_threads "),
                "{body}"
            );
            let text = answer(address, b"GET /else HTTP/1.1\r\n\r\n").await;
            assert!(text.starts_with("HTTP/1.1 404 "), "{text}");
            // Silent clients take all connections but one.
            let mut silent = Vec::new();
            for _ in 1..LIMITS.connections_max {
                silent.push(TcpStream::connect(address).await.expect("it listens"));
            }
            let text = answer(address, b"GET /metrics HTTP/1.1\r\n\r\n").await;
            assert!(text.contains("test_questions 2\n"), "{text}");
        };
        tokio::select! {
            // The server tries to bind while the address is in use.
            biased;
            never = serving => never,
            () = asking => {}
        }
    }
}
