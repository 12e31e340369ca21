//! Verifies Signature Version 4 in the `Authorization` header.
//!
//! Invariant: a signature covers the host, the time, the action and the whole body.

use jiff::{SignedDuration, Timestamp};
use sigv4::{ALGORITHM, Scope};

use crate::error::{ApiError, Result};
use crate::message::HttpRequest;

/// How far the time of a signature may be from the server's, as on AWS.
pub const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(15);

/// What the `Authorization` header claims. None of it is verified yet.
pub struct Claim<'a> {
    /// The access key's ID.
    pub key_id: &'a str,
    /// The region and the service that the client has addressed.
    pub scope: Scope<'a>,
    signed_headers: &'a str,
    signature: &'a str,
}

impl<'a> Claim<'a> {
    /// Reads the header. The body need not have arrived.
    pub fn of(request: &HttpRequest<'a>) -> Result<Claim<'a>> {
        let header = request.header("authorization").ok_or_else(|| {
            let message = "The request is not signed. `borealis api environment` prints credentials.";
            ApiError::new("MissingAuthenticationToken", message)
        })?;
        Claim::parse(header).ok_or_else(|| incomplete("The Authorization header is not a Signature Version 4."))
    }

    /// Checks the signature against the key's secret.
    pub fn verify(&self, request: &HttpRequest<'_>, secret: &str, now: Timestamp) -> Result<()> {
        let time = request.header("x-amz-date").unwrap_or_default();
        self.check_time(time, now)?;
        for name in ["host", "x-amz-date", "x-amz-target"] {
            if request.header(name).is_some() && !self.signed_headers.split(';').any(|signed| signed == name) {
                return Err(incomplete(format!("The header {name} must be signed.")));
            }
        }
        let signed = sigv4::Request {
            method: request.method,
            path: request.path,
            query: request.query,
            headers: request.headers,
            signed_headers: self.signed_headers,
            body: request.body,
        };
        if !self.scope.verify(secret, time, &signed, self.signature) {
            let message = "The signature does not match the request. Check the secret access key.";
            return Err(ApiError::new("SignatureDoesNotMatch", message));
        }
        Ok(())
    }

    fn parse(header: &'a str) -> Option<Claim<'a>> {
        let fields = header.strip_prefix(ALGORITHM)?;
        let field = |prefix: &str| fields.split(',').find_map(|field| field.trim().strip_prefix(prefix));
        let (key_id, scope) = Scope::of_credential(field("Credential=")?)?;
        // A name that was listed many times would make the canonical request much larger than the request.
        let signed_headers = field("SignedHeaders=").filter(|names| names.split(';').is_sorted_by(|a, b| a < b))?;
        let signature = field("Signature=").filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))?;
        Some(Claim {
            key_id,
            scope,
            signed_headers,
            signature,
        })
    }

    fn check_time(&self, text: &str, now: Timestamp) -> Result<()> {
        let time = self.scope.parse_time(text);
        let time =
            time.ok_or_else(|| incomplete("X-Amz-Date is missing, malformed or not the date of the credential."))?;
        if CLOCK_SKEW_MAX < now.duration_since(time).abs() {
            let message = format!("The request was signed at {time}, and it is {now:.0}. Check both clocks.");
            return Err(ApiError::new("RequestExpired", message));
        }
        Ok(())
    }
}

fn incomplete(message: impl Into<String>) -> ApiError {
    ApiError::new("IncompleteSignature", message)
}
