//! Why a request failed, in terms that an operator can act on.
//!
//! Invariant: of a server's response, only the status, the error code and the region are quoted. The rest may repeat the access
//! key or the signature.

use std::error::Error;

use bytes::Bytes;
use http::Response;
use s3_client::client::{HttpError, HttpErrorKind};

use crate::retry;
use crate::store::{StoreError, Trouble};

/// A request that did not succeed. It passes through the S3 library as the source of the library's error, because the library
/// would take a missing bucket for a missing object, and a conflicting write for an existing one.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct Failure {
    pub(crate) error: StoreError,
    /// What the response says about the object, if anything.
    pub(crate) object: Option<ObjectState>,
}

/// A refusal that is a regular result for some requests.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum ObjectState {
    Absent,
    Exists,
    EndsBeforeRange,
}

impl Failure {
    /// Explains a response whose status is not 2xx.
    pub(crate) fn of_response(response: &Response<Bytes>) -> Failure {
        let (status, body) = (response.status().as_u16(), String::from_utf8_lossy(response.body()));
        let code = identifier(element(&body, "Code").unwrap_or_default());
        let trouble = match (status, code.as_str()) {
            (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => Trouble::Full,
            (501, _) => Trouble::Access,
            _ if status == 409 || retry::is_transient(status, &code) => Trouble::Busy,
            (401 | 403 | 407, _) | (_, "ExpiredToken" | "InvalidToken") => Trouble::Denied,
            (404, _) => Trouble::NoPlace,
            _ => Trouble::Access,
        };
        let mut error = StoreError::new(trouble, format!("the server answers {status} {code}").trim_end());
        let region = response
            .headers()
            .get("x-amz-bucket-region")
            .and_then(|value| value.to_str().ok());
        let is_misdirected = response.status().is_redirection() || WRONG_REGION_CODES.contains(&code.as_str());
        if let Some(region) = region.or(element(&body, "Region")).filter(|_| is_misdirected) {
            error.what += &format!(": the bucket is in the region {}", identifier(region));
            error = error.with_hint("name that region with --region, and check that --endpoint belongs to it");
        } else if let Some((cause, hint)) = cause(status, &code, &body) {
            error.what += &format!(": {cause}");
            error = error.with_hint(hint);
        }
        let object = match status {
            404 if code == "NoSuchKey" => Some(ObjectState::Absent),
            304 | 412 => Some(ObjectState::Exists),
            416 => Some(ObjectState::EndsBeforeRange),
            _ => None,
        };
        Failure { error, object }
    }

    /// Explains a connection that could not be opened, or broke.
    pub(crate) fn of_connection(error: &HttpError, proxy: Option<&str>) -> Failure {
        let mut cause = innermost(error);
        if let Some(proxy) = proxy {
            cause += &format!(" (the configured proxy is {proxy})");
        }
        // `io::Error` hides the TLS error that it wraps from the chain of sources.
        let error = match cause.contains("invalid peer certificate") {
            true => StoreError::invalid(cause).with_hint(
                "the certificate must be current and name the endpoint's host; --authorities FILE trusts its issuer",
            ),
            false => StoreError::new(Trouble::Away, cause),
        };
        error.into()
    }
}

const WRONG_REGION_CODES: [&str; 3] = [
    "AuthorizationHeaderMalformed",
    "IllegalLocationConstraintException",
    "InvalidRegion",
];

/// The cause of a refusal, and what to do about it.
fn cause(status: u16, code: &str, body: &str) -> Option<(&'static str, &'static str)> {
    let details = ["Code", "Message", "Header", "ArgumentName"].map(|name| element(body, name).unwrap_or_default());
    let details = details.join(" ").to_lowercase();
    let mentions = |word| details.contains(word);
    Some(match (status, code) {
        (300..400, _) => (
            "it redirects the request",
            "check --endpoint and --region; redirects are not followed",
        ),
        (407, _) => (
            "the proxy requires a valid password",
            "set HTTPS_PROXY or HTTP_PROXY to http://USER:PASSWORD@HOST:PORT",
        ),
        (_, "InvalidObjectState") => (
            "the object is in an archival storage class, such as Glacier",
            "restore the objects in the bucket first, and exclude the prefix from lifecycle transitions",
        ),
        (_, "ExpiredToken" | "TokenRefreshRequired") => (
            "the temporary credentials have expired",
            "repeat `borealis backup to` with new credentials, or with --credential-source for renewable ones",
        ),
        (_, "RequestTimeTooSkewed") => ("the clocks of this host and the store differ", "synchronize the clocks"),
        (_, "InvalidAccessKeyId") => (
            "the access key is unknown or revoked",
            "check the credentials, and that they belong to this endpoint",
        ),
        (_, "SignatureDoesNotMatch") => (
            "the secret key is wrong, or the request was altered",
            "check the secret key or the link, and any proxy in front of the store",
        ),
        (403, _) if mentions("has expired") => {
            ("the link has expired", "create another with `borealis snapshot share`")
        }
        (400, _) if mentions("object lock") => (
            "Object Lock requires a checksum on each upload",
            "repeat the command with --checksums on",
        ),
        (400 | 403 | 501, _) if mentions("kms") || mentions("encryption") => (
            "server-side encryption failed",
            "check --sse and --sse-kms-key, and the permission to use that key",
        ),
        (400 | 501, _) if mentions("x-amz-checksum") => (
            "it does not accept checksum headers",
            "repeat the command with --checksums off",
        ),
        (501, _) => (
            "it lacks a feature, most likely conditional writes (If-None-Match)",
            "backups need a store with conditional writes; if this one has them, try --checksums off",
        ),
        _ => return None,
    })
}

/// The text of the first XML element of this name.
pub(crate) fn element<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.trim())
}

/// A server's word, reduced to what is safe in a log.
fn identifier(text: &str) -> String {
    let is_safe = |letter: &char| letter.is_ascii_alphanumeric() || "-.".contains(*letter);
    text.chars().filter(is_safe).take(64).collect()
}

fn sources<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// The root cause. The errors around it may quote a signed URL.
fn innermost(error: &(dyn Error + 'static)) -> String {
    sources(error).last().unwrap_or(error).to_string()
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure { error, object: None }
    }
}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> StoreError {
        failure.error
    }
}

impl From<Failure> for HttpError {
    fn from(failure: Failure) -> HttpError {
        HttpError::new(HttpErrorKind::Unknown, failure)
    }
}

impl From<s3_client::Error> for Failure {
    fn from(error: s3_client::Error) -> Failure {
        let known = sources(&error).find_map(|source| source.downcast_ref::<Failure>());
        let invalid = || StoreError::new(Trouble::Away, format!("invalid response: {}", innermost(&error))).into();
        known.cloned().unwrap_or_else(invalid)
    }
}
