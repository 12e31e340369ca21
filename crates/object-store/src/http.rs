//! One request to a server, and what its answer means.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

use crate::signature::Pairs;
use crate::store::{OBJECT_BYTES_MAX, StoreError, Trouble, part_of};

const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// How long a server may take to be reached, to begin its answer, and to take or give an object.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
const BODY_LIMIT: Duration = Duration::from_secs(300);

/// Connections to one server. It follows no redirection and uses no proxy.
pub(crate) struct Client(ureq::Agent);

/// What a server said.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) body: Bytes,
}

impl Client {
    /// For URLs like this one.
    pub(crate) fn new(url: &str, authorities: Option<&Path>) -> Result<Client, StoreError> {
        let mut certificates = Vec::new();
        if url.starts_with("https:") {
            let file = authorities.unwrap_or(Path::new(SYSTEM_AUTHORITIES));
            let unfit = |why: String| StoreError::new(Trouble::Access, format!("read {}: {why}", file.display()));
            let text = std::fs::read(file).map_err(|error| unfit(error.to_string()))?;
            for item in parse_pem(&text) {
                if let PemItem::Certificate(one) = item.map_err(|error| unfit(error.to_string()))? {
                    certificates.push(one);
                }
            }
        }
        #[allow(deprecated, reason = "post-quantum keys take another C library")]
        let provider = rustls::crypto::ring::default_provider();
        let encryption = TlsConfig::builder()
            .root_certs(RootCerts::new_with_certs(&certificates))
            .unversioned_rustls_crypto_provider(Arc::new(provider));
        let config = ureq::Agent::config_builder()
            .tls_config(encryption.build())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .max_idle_connections_per_host(16)
            .max_idle_connections(16)
            .timeout_resolve(Some(CONNECT_LIMIT))
            .timeout_connect(Some(CONNECT_LIMIT))
            .timeout_send_request(Some(BODY_LIMIT))
            .timeout_send_body(Some(BODY_LIMIT))
            .timeout_recv_response(Some(ANSWER_LIMIT))
            .timeout_recv_body(Some(BODY_LIMIT));
        Ok(Client(config.build().into()))
    }

    /// Asks once. `what` names the request in an error: the URL may have a signature.
    pub(crate) fn ask(
        &self,
        what: &str,
        (method, url): (&str, &str),
        headers: &Pairs,
        body: Option<&[u8]>,
    ) -> Result<Answer, StoreError> {
        let failed = |error: ureq::Error| match error {
            ureq::Error::BadUri(_) | ureq::Error::Http(_) => {
                StoreError::new(Trouble::Access, format!("{what}: no request can have this URL or key"))
            }
            error => StoreError::new(Trouble::Away, format!("{what}: {error}")),
        };
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, value));
        let answered = match body {
            Some(body) => request.body(body).map(|request| self.0.run(request)),
            None => request.body(()).map(|request| self.0.run(request)),
        };
        let mut answer = answered.map_err(|error| failed(error.into()))?.map_err(failed)?;
        let body = answer.body_mut().with_config().limit(OBJECT_BYTES_MAX).read_to_vec();
        Ok(Answer {
            status: answer.status().as_u16(),
            body: body.map_err(failed)?.into(),
        })
    }
}

/// The header that asks for these bytes of an object.
pub(crate) fn range_header(range: &Range<u64>) -> Pairs {
    vec![("range", format!("bytes={}-{}", range.start, range.end - 1))]
}

impl Answer {
    /// The answer to a request with a [`range_header`]. A server may give all of the object instead.
    pub(crate) fn range(self, what: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        match self.status {
            206 => Ok(Some(self.body)),
            416 => Ok(Some(Bytes::new())),
            _ => Ok(self.object(what)?.map(|object| part_of(&object, range))),
        }
    }

    /// The answer to a request for an object.
    pub(crate) fn object(self, what: &str) -> Result<Option<Bytes>, StoreError> {
        match self.status {
            200 => Ok(Some(self.body)),
            404 if self.code() == "NoSuchKey" => Ok(None),
            _ => Err(self.error(what)),
        }
    }

    /// The server's word for what is wrong. The rest of its text may repeat the key or the signature.
    pub(crate) fn code(&self) -> String {
        let text = String::from_utf8_lossy(&self.body);
        let code = elements(&text, "Code").next().unwrap_or_default();
        code.chars().filter(char::is_ascii_alphanumeric).take(64).collect()
    }

    /// The answer as an error.
    pub(crate) fn error(&self, what: &str) -> StoreError {
        let code = self.code();
        let trouble = match (self.status, code.as_str()) {
            (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => Trouble::Full,
            (501, _) => Trouble::Access,
            (408 | 409 | 429 | 500.., _) | (_, "RequestTimeout" | "IncompleteBody") => Trouble::Away,
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => Trouble::Denied,
            (404, _) => Trouble::NoPlace,
            _ => Trouble::Access,
        };
        StoreError::new(trouble, format!("{what}: the store answers {} {code}", self.status))
    }
}

/// The texts of the XML elements of this name.
pub(crate) fn elements<'a>(text: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let starts: Vec<&str> = text.split(&format!("<{name}>")).skip(1).collect();
    starts.into_iter().filter_map(|rest| Some(rest.split_once('<')?.0))
}
