//! Cancellable requests to a service other than S3, with the connections, credentials and signatures of buckets.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use reqwest::Url;
use s3_client::aws::AwsAuthorizer;
use s3_client::client::{HttpRequest, HttpService};

use crate::access::Access;
use crate::credentials::Keyring;
use crate::failure::Failure;
use crate::store::{StoreError, Trouble};
use crate::transport::{self, Client};

/// How often a request asks whether it was cancelled.
const CANCEL_INTERVAL: Duration = Duration::from_millis(50);

/// Connections to one server. Redirects are not followed.
pub struct ServiceClient {
    client: Client,
    url: Url,
    region: String,
    keyring: Option<Keyring>,
    api_key: Option<String>,
    response_bytes_max: usize,
    has_responded: AtomicBool,
}

/// A POST request.
pub struct ServiceRequest<'a> {
    /// The name of the AWS service in a signature.
    pub signing_name: &'a str,
    /// What follows the server's URL, already percent-encoded.
    pub path: &'a str,
    /// The headers.
    pub headers: &'a [(&'a str, &'a str)],
    /// The body.
    pub body: Bytes,
}

/// A complete response. It is not `Debug`, because it holds credentials.
pub struct ServiceResponse {
    /// Any HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// What authenticated the request. The response may repeat it, and must not be quoted then.
    pub secrets: Vec<String>,
}

/// Why a request has no response.
#[derive(Debug)]
pub enum ServiceError {
    /// The caller stopped waiting, and the connection was closed.
    Cancelled,
    /// The response was not complete in time.
    Timeout,
    /// The response exceeds the limit.
    TooLarge,
    /// There are no valid credentials, so the request was not sent.
    Unsent(StoreError),
    /// The connection failed.
    Unreachable(StoreError),
}

impl ServiceClient {
    /// Checks the settings, and sends nothing. Requests are signed if `access` has credentials, and else carry `api_key`, if any.
    pub fn new(access: &Access, api_key: Option<&str>, response_bytes_max: usize) -> Result<ServiceClient, StoreError> {
        let url = transport::parse_endpoint(access.endpoint.as_deref().unwrap_or_default())?;
        let is_signing = access.credentials.is_some() || access.credential_source.is_some();
        Ok(ServiceClient {
            client: Client::new(&url, access.route())?,
            url,
            region: access.signing_region().to_owned(),
            keyring: is_signing.then(|| Keyring::new(access)).transpose()?,
            api_key: api_key.map(str::to_owned),
            response_bytes_max,
            has_responded: AtomicBool::new(false),
        })
    }

    /// The path of the server's URL, without a final slash.
    pub fn base_path(&self) -> &str {
        self.url.path().trim_end_matches('/')
    }

    /// Whether requests have an AWS signature.
    pub fn is_signing(&self) -> bool {
        self.keyring.is_some()
    }

    /// Whether the server is on this host.
    pub fn is_loopback(&self) -> bool {
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    /// The server's host and port.
    pub fn address(&self) -> &str {
        self.url.authority()
    }

    /// Whether the server, or the service that issues the credentials, has ever responded.
    pub fn has_responded(&self) -> bool {
        self.has_responded.load(Relaxed)
    }

    /// Whether connections use TLS.
    pub fn is_encrypted(&self) -> bool {
        self.url.scheme() == "https"
    }

    /// Sends a request once. The timeout covers it and its whole response.
    pub fn post(
        &self,
        request: &ServiceRequest<'_>,
        timeout: Duration,
        is_cancelled: impl Fn() -> bool + Send + 'static,
    ) -> Result<ServiceResponse, ServiceError> {
        let (request, secrets) = self.authorize(request).map_err(|error| {
            self.has_responded.fetch_or(error.trouble == Trouble::Busy, Relaxed);
            ServiceError::Unsent(error)
        })?;
        let exchange = exchange(self.client.clone(), request, secrets, self.response_bytes_max);
        let cancellation = async move {
            while !is_cancelled() {
                tokio::time::sleep(CANCEL_INTERVAL).await;
            }
        };
        let outcome = transport::block_on::<_, Failure>(async move {
            Ok(tokio::select! {
                biased;
                () = cancellation => Err(ServiceError::Cancelled),
                response = tokio::time::timeout(timeout, exchange) => response.unwrap_or(Err(ServiceError::Timeout)),
            })
        });
        let response = outcome.map_err(|failure| ServiceError::Unreachable(failure.error))?;
        response.inspect(|_| self.has_responded.store(true, Relaxed))
    }

    fn authorize(&self, request: &ServiceRequest<'_>) -> Result<(HttpRequest, Vec<String>), StoreError> {
        let invalid = || StoreError::invalid("a credential or a name contains a character that HTTP does not allow");
        let mut builder = Request::post(format!("{}{}", self.url.as_str().trim_end_matches('/'), request.path));
        for (name, value) in request.headers {
            builder = builder.header(*name, *value);
        }
        if let Some(key) = &self.api_key {
            builder = builder.header(AUTHORIZATION, format!("Bearer {key}"));
        }
        let mut built: HttpRequest = builder.body(request.body.clone().into()).map_err(|_| invalid())?;
        let mut secrets = Vec::from_iter(self.api_key.clone());
        if let Some(keyring) = &self.keyring {
            keyring.renew()?;
            let key = keyring.current().expect("the credentials have just been renewed");
            let authorizer = AwsAuthorizer::new(&key, request.signing_name, &self.region);
            authorizer.try_authorize(&mut built, None).map_err(|_| invalid())?;
            secrets.extend([&key.key_id, &key.secret_key].into_iter().chain(&key.token).cloned());
        }
        Ok((built, secrets))
    }
}

impl ServiceResponse {
    /// A header that is plain text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The pause that the service asks for, in seconds or as a date.
    pub fn retry_after(&self) -> Option<Duration> {
        let text = self.header("retry-after")?;
        let until_date = || {
            let date = jiff::fmt::rfc2822::parse(text).ok()?.timestamp();
            date.duration_since(jiff::Timestamp::now()).try_into().ok()
        };
        text.parse().ok().map(Duration::from_secs).or_else(until_date)
    }
}

/// Unlike a bucket, a model may be silent for minutes, so only the caller's timeout applies.
async fn exchange(
    client: Client,
    request: HttpRequest,
    secrets: Vec<String>,
    bytes_max: usize,
) -> Result<ServiceResponse, ServiceError> {
    let broken = |error| ServiceError::Unreachable(Failure::of_connection(&error, client.proxy.as_deref()).error);
    let (head, mut body) = client.connections.call(request).await.map_err(broken)?.into_parts();
    let mut content = Vec::new();
    while let Some(frame) = body.frame().await {
        content.extend_from_slice(&frame.map_err(broken)?.into_data().unwrap_or_default());
        if bytes_max < content.len() {
            return Err(ServiceError::TooLarge);
        }
    }
    Ok(ServiceResponse {
        status: head.status.as_u16(),
        headers: head.headers,
        body: content.into(),
        secrets,
    })
}
