//! Verifies Signature Version 4 in the `Authorization` header.
//!
//! Invariant: a signature covers the host, the time, the action and the whole body.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};

use crate::error::{ApiError, Result};
use crate::message::HttpRequest;

/// How far the time of a signature may be from the server's, as on AWS.
pub const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(15);

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_PATHS: &AsciiSet = &RESERVED.remove(b'/');

/// What the `Authorization` header claims. None of it is verified yet.
pub struct Claim<'a> {
    /// The access key's ID.
    pub key_id: &'a str,
    /// The region that the client has addressed.
    pub region: &'a str,
    /// The signing name of the service.
    pub service: &'a str,
    date: &'a str,
    signed_headers: &'a str,
    signature: Vec<u8>,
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
        let scope = [self.date, self.region, self.service, "aws4_request"];
        let key_of = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let first_key = key_of(format!("AWS4{secret}").as_bytes());
        let key = scope.iter().fold(first_key, |key, part| {
            key_of(hmac::sign(&key, part.as_bytes()).as_ref())
        });
        let signed = [
            ALGORITHM,
            time,
            &scope.join("/"),
            &sha256(self.canonical(request).as_bytes()),
        ]
        .join("\n");
        hmac::verify(&key, signed.as_bytes(), &self.signature).map_err(|_| {
            ApiError::new(
                "SignatureDoesNotMatch",
                "The signature does not match the request. Check the secret access key.",
            )
        })
    }

    fn parse(header: &'a str) -> Option<Claim<'a>> {
        let fields = header.strip_prefix(ALGORITHM)?;
        let field = |prefix: &str| fields.split(',').find_map(|field| field.trim().strip_prefix(prefix));
        let [key_id, date, region, service, "aws4_request"] = Vec::from_iter(field("Credential=")?.split('/'))[..]
        else {
            return None;
        };
        // A name that was listed many times would make the canonical request much larger than the request.
        let signed_headers = field("SignedHeaders=").filter(|names| names.split(';').is_sorted_by(|a, b| a < b))?;
        let digits = field("Signature=")?;
        let bytes = (0..digits.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok());
        let signature = bytes.collect::<Option<_>>()?;
        Some(Claim {
            key_id,
            region,
            service,
            date,
            signed_headers,
            signature,
        })
    }

    fn check_time(&self, text: &str, now: Timestamp) -> Result<()> {
        let time = DateTime::strptime("%Y%m%dT%H%M%SZ", text).and_then(|time| Offset::UTC.to_timestamp(time));
        let time = time.ok().filter(|_| text.get(..8) == Some(self.date));
        let time =
            time.ok_or_else(|| incomplete("X-Amz-Date is missing, malformed or not the date of the credential."))?;
        if CLOCK_SKEW_MAX < now.duration_since(time).abs() {
            let message = format!("The request was signed at {time}, and it is {now:.0}. Check both clocks.");
            return Err(ApiError::new("RequestExpired", message));
        }
        Ok(())
    }

    fn canonical(&self, request: &HttpRequest<'_>) -> String {
        let normalize = |text| percent_encode(&Vec::from_iter(percent_decode_str(text)), RESERVED).to_string();
        let pairs = request.query.split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let mut pairs = Vec::from_iter(pairs.map(|(name, value)| [normalize(name), normalize(value)]));
        pairs.sort();
        let query = Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join("&");
        let header = |name: &str| {
            let values = request.headers.iter().filter(|(own, _)| *own == name);
            let values = values.map(|(_, value)| Vec::from_iter(value.split_whitespace()).join(" "));
            format!("{name}:{}\n", Vec::from_iter(values).join(","))
        };
        let headers: String = self.signed_headers.split(';').map(header).collect();
        let path = percent_encode(request.path.as_bytes(), RESERVED_IN_PATHS).to_string();
        [
            request.method,
            &path,
            &query,
            &headers,
            self.signed_headers,
            &sha256(request.body),
        ]
        .join("\n")
    }
}

fn sha256(bytes: &[u8]) -> String {
    digest::digest(&digest::SHA256, bytes)
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn incomplete(message: impl Into<String>) -> ApiError {
    ApiError::new("IncompleteSignature", message)
}
