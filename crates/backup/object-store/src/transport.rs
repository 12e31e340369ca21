//! HTTP connections to one server, and the bridge from blocking callers to them.

use std::path::Path;
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt;
use reqwest::Url;
use s3_client::aws::AmazonS3Builder;
use s3_client::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use s3_client::{ClientOptions, RetryConfig};
use tokio::runtime::Runtime;

use crate::access::Route;
use crate::failure::Failure;
use crate::store::{OBJECT_BYTES_MAX, StoreError, Trouble};
use crate::tls;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server may be silent, before or within its response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload gets additional time according to its size.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 32 << 10;
/// Amazon closes a connection that has been idle for about 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 16;
/// The size of an error document in place of a file.
const REFUSAL_BYTES_MAX: u64 = 1 << 20;
/// The threads that hash and encrypt for all buckets of a process.
const THREADS_COUNT: usize = 4;

/// Connections to one server. Redirects are not followed.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) connections: reqwest::Client,
    /// The proxy's address without its password, for error messages.
    pub(crate) proxy: Option<String>,
}

impl Client {
    pub(crate) fn new(server: &Url, route: Route<'_>) -> Result<Client, StoreError> {
        let invalid = |error: reqwest::Error| StoreError::invalid(format!("set up HTTP: {}", error.without_url()));
        let proxy = route
            .proxy
            .and_then(|proxy| proxy.for_server(server.as_str()))
            .map(proxy_url)
            .transpose()?;
        let uses_tls = proxy.iter().chain([server]).any(|url| url.scheme() == "https");
        let authorities = route.authorities.unwrap_or(Path::new(tls::SYSTEM_AUTHORITIES));
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(tls::config(uses_tls.then_some(authorities))?)
            .user_agent(concat!("borealis/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::none())
            .http1_only()
            .no_proxy()
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX);
        if let Some(url) = &proxy {
            builder = builder.proxy(reqwest::Proxy::all(url.clone()).map_err(invalid)?);
        }
        Ok(Client {
            connections: builder.build().map_err(invalid)?,
            proxy: proxy.map(|url| url.origin().ascii_serialization()),
        })
    }

    /// Sends a request once, and returns the complete response if its status is 2xx.
    pub(crate) async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>, Failure> {
        let response = self.collect(self.begin(request).await?, OBJECT_BYTES_MAX).await?;
        match response.status().is_success() {
            true => Ok(response),
            false => Err(Failure::of_response(&response)),
        }
    }

    /// Sends a request once, and returns the response before its body has arrived, if its status is 2xx.
    pub(crate) async fn open(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let response = self.begin(request).await?;
        match response.status().is_success() {
            true => Ok(response),
            false => Err(Failure::of_response(&self.collect(response, REFUSAL_BYTES_MAX).await?)),
        }
    }

    /// The next bytes of a body. They are empty at its end.
    pub(crate) async fn read(&self, body: &mut HttpResponseBody) -> Result<Bytes, Failure> {
        while let Some(frame) = within(READ_TIMEOUT, body.frame()).await? {
            match frame.map_err(|error| self.broken(&error))?.into_data() {
                Ok(data) if !data.is_empty() => return Ok(data),
                _ => {}
            }
        }
        Ok(Bytes::new())
    }

    async fn begin(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let upload_time = Duration::from_secs(request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
        let response = within(READ_TIMEOUT + upload_time, self.connections.call(request)).await?;
        response.map_err(|error| self.broken(&error))
    }

    async fn collect(&self, response: HttpResponse, bytes_max: u64) -> Result<Response<Bytes>, Failure> {
        let ((head, mut body), mut content) = (response.into_parts(), Vec::new());
        while let data @ [_, ..] = &self.read(&mut body).await?[..] {
            if bytes_max < (content.len() + data.len()) as u64 {
                return Err(StoreError::invalid(format!("the response is larger than {bytes_max} bytes")).into());
            }
            content.extend_from_slice(data);
        }
        Ok(Response::from_parts(head, Bytes::from(content)))
    }

    fn broken(&self, error: &HttpError) -> Failure {
        Failure::of_connection(error, self.proxy.as_deref())
    }
}

pub(crate) async fn within<T>(timeout: Duration, work: impl Future<Output = T>) -> Result<T, StoreError> {
    let result = tokio::time::timeout(timeout, work).await;
    result.map_err(|_| StoreError::new(Trouble::Away, format!("no response within {} s", timeout.as_secs())))
}

fn proxy_url(text: &str) -> Result<Url, StoreError> {
    let scheme = if text.contains("://") { "" } else { "http://" };
    let url = parse_url("the proxy", &format!("{scheme}{text}"));
    url.map_err(|error| error.with_hint("name an HTTP proxy with --proxy URL, or use --proxy none"))
}

/// Parses an HTTP URL. The error names it by `what`, since it may contain a secret.
pub(crate) fn parse_url(what: &str, text: &str) -> Result<Url, StoreError> {
    // The S3 library panics on a URL that only one of the two parsers accepts.
    let is_valid = |url: &Url| ["http", "https"].contains(&url.scheme()) && url.as_str().parse::<http::Uri>().is_ok();
    let url = Url::parse(text).ok().filter(is_valid);
    url.ok_or_else(|| {
        StoreError::invalid(format!(
            "{what} is not a valid URL that begins with https:// or http://"
        ))
    })
}

/// Parses the address of a server, to which paths are appended.
pub(crate) fn parse_endpoint(text: &str) -> Result<Url, StoreError> {
    let url = parse_url("the endpoint", text)?;
    if url.authority().contains('@') || url.query().is_some() || url.fragment().is_some() {
        return Err(StoreError::invalid(
            "an endpoint is https://HOST or http://HOST, optionally with a port and a path",
        ));
    }
    Ok(url)
}

/// A builder whose client sends every request through `service`, once.
pub(crate) fn library(service: impl HttpService) -> AmazonS3Builder {
    AmazonS3Builder::new()
        .with_http_connector(Connector(HttpClient::new(service)))
        .with_retry(RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        })
}

#[derive(Debug)]
struct Connector(HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> s3_client::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

/// Runs a request on this crate's threads and waits for it. Unlike `Runtime::block_on`, it may be called within another runtime.
pub(crate) fn block_on<T: Send + 'static, E: Into<Failure>>(
    request: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, Failure> {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder
            .worker_threads(THREADS_COUNT)
            .thread_name("object-store")
            .enable_all();
        builder.build().expect("the process can start threads")
    });
    let (sender, receiver) = mpsc::channel();
    RUNTIME.spawn(async move { sender.send(request.await.map_err(Into::into)).is_ok() });
    receiver
        .recv()
        .map_err(|_| StoreError::invalid("the S3 client panicked"))?
}
