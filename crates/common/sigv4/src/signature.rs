//! The canonical request and its signature.

use std::fmt;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};

/// The only signing algorithm.
pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The format of `X-Amz-Date`, for `strftime`.
pub const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

const TERMINATOR: &str = "aws4_request";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_PATHS: &AsciiSet = &RESERVED.remove(b'/');

/// The parts of an HTTP request that a signature covers.
pub struct Request<'a> {
    /// Such as `POST`.
    pub method: &'a str,
    /// The path, as it is sent.
    pub path: &'a str,
    /// The query string as it is sent, without `X-Amz-Signature`.
    pub query: &'a str,
    /// The headers, with their names in lower case.
    pub headers: &'a [(&'a str, &'a str)],
    /// The names of the signed headers, sorted and separated by semicolons.
    pub signed_headers: &'a str,
    /// The body.
    pub body: &'a [u8],
}

/// The credential scope. It is displayed as in a credential, after the key's ID.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The day of the signature, such as `20260131`.
    pub date: &'a str,
    /// The region that the client has addressed.
    pub region: &'a str,
    /// The signing name of the service.
    pub service: &'a str,
}

impl<'a> Scope<'a> {
    /// Splits a credential into the ID of its access key and its scope.
    pub fn of_credential(credential: &'a str) -> Option<(&'a str, Scope<'a>)> {
        match Vec::from_iter(credential.split('/'))[..] {
            [key_id, date, region, service, TERMINATOR] => Some((key_id, Scope { date, region, service })),
            _ => None,
        }
    }

    /// Parses `X-Amz-Date`, which must be on the scope's day.
    pub fn parse_time(&self, text: &str) -> Option<Timestamp> {
        let time = DateTime::strptime(TIME_FORMAT, text).and_then(|time| Offset::UTC.to_timestamp(time));
        time.ok().filter(|_| text.get(..8) == Some(self.date))
    }

    /// The signature of a request, in hexadecimal. `time` is its `X-Amz-Date`.
    pub fn sign(&self, secret: &str, time: &str, request: &Request<'_>) -> String {
        hex(hmac::sign(&self.key(secret), self.string_to_sign(time, request).as_bytes()).as_ref())
    }

    /// Whether `signature` is exactly what [`Scope::sign`] returns.
    pub fn verify(&self, secret: &str, time: &str, request: &Request<'_>, signature: &str) -> bool {
        let byte = |at: usize| u8::from_str_radix(signature.get(at..at + 2)?, 16).ok();
        let tag: Option<Vec<u8>> = (0..signature.len()).step_by(2).map(byte).collect();
        let signed = self.string_to_sign(time, request);
        tag.is_some_and(|tag| {
            hex(&tag) == signature && hmac::verify(&self.key(secret), signed.as_bytes(), &tag).is_ok()
        })
    }

    fn key(&self, secret: &str) -> hmac::Key {
        let key_of = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let derive = |key, part: &str| key_of(hmac::sign(&key, part.as_bytes()).as_ref());
        let parts = [self.date, self.region, self.service, TERMINATOR];
        parts
            .into_iter()
            .fold(key_of(format!("AWS4{secret}").as_bytes()), derive)
    }

    fn string_to_sign(&self, time: &str, request: &Request<'_>) -> String {
        format!(
            "{ALGORITHM}\n{time}\n{self}\n{}",
            sha256(request.canonical().as_bytes())
        )
    }
}

impl fmt::Display for Scope<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/{TERMINATOR}", self.date, self.region, self.service)
    }
}

impl Request<'_> {
    fn canonical(&self) -> String {
        let normalize = |text| percent_encode(&Vec::from_iter(percent_decode_str(text)), RESERVED).to_string();
        let pairs = self.query.split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let mut pairs = Vec::from_iter(pairs.map(|(name, value)| [normalize(name), normalize(value)]));
        pairs.sort();
        let query = Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join("&");
        let header = |name: &str| {
            let values = self.headers.iter().filter(|(own, _)| *own == name);
            let values = values.map(|(_, value)| Vec::from_iter(value.split_whitespace()).join(" "));
            format!("{name}:{}\n", Vec::from_iter(values).join(","))
        };
        let headers: String = self.signed_headers.split(';').map(header).collect();
        let path = percent_encode(self.path.as_bytes(), RESERVED_IN_PATHS).to_string();
        [
            self.method,
            &path,
            &query,
            &headers,
            self.signed_headers,
            &sha256(self.body),
        ]
        .join("\n")
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
