//! Small confidential requests to a service other than S3, with the TLS setup, credentials and signatures of buckets.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use reqwest::Url;
use s3_client::aws::AwsAuthorizer;
use s3_client::client::HttpRequest;

use crate::access::{Access, Route};
use crate::credentials::Keyring;
use crate::store::StoreError;
use crate::transport::{self, Client};

/// A direct connection to one server. Redirects are not followed.
pub struct WebService {
    client: Client,
    url: Url,
    timeout: Duration,
    response_bytes_max: u64,
}

impl WebService {
    /// Checks the endpoint, which may use plain HTTP only on a loopback address. The timeout covers a request and its whole response.
    pub fn new(
        endpoint: &str,
        authorities: Option<&Path>,
        timeout: Duration,
        response_bytes_max: u64,
    ) -> Result<WebService, StoreError> {
        let url = transport::parse_endpoint(endpoint)?;
        if url.scheme() != "https" && !is_loopback(&url) {
            return Err(StoreError::invalid(
                "an endpoint that is not on a loopback address must use https://",
            ));
        }
        Ok(WebService {
            client: Client::new(
                &url,
                Route {
                    authorities,
                    proxy: None,
                },
            )?,
            url,
            timeout,
            response_bytes_max,
        })
    }

    /// The server's host and port.
    pub fn address(&self) -> &str {
        self.url.authority()
    }

    /// Sends a POST request once, and returns the response, whatever its status. `signer` has the name of an AWS service, and the
    /// credentials and the region for its signature.
    pub fn post(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: String,
        signer: Option<(&str, &Access)>,
    ) -> Result<Response<Bytes>, StoreError> {
        let request = Request::post(format!("{}/{path}", self.url.as_str().trim_end_matches('/')));
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value));
        let invalid = || StoreError::invalid("a credential or a name contains a character that HTTP does not allow");
        let mut request: HttpRequest = request.body(body.into()).map_err(|_| invalid())?;
        if let Some((service, access)) = signer {
            let keyring = Keyring::new(access)?;
            keyring.renew()?;
            let credentials = keyring.current().expect("the credentials have just been renewed");
            let authorizer = AwsAuthorizer::new(&credentials, service, access.signing_region());
            authorizer.try_authorize(&mut request, None).map_err(|_| invalid())?;
        }
        let (client, timeout, bytes_max) = (self.client.clone(), self.timeout, self.response_bytes_max);
        let exchange = async move { transport::within(timeout, client.exchange(request, bytes_max)).await? };
        transport::block_on(exchange).map_err(|failure| failure.error)
    }
}

pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
