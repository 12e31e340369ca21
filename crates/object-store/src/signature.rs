//! Signature Version 4, as S3 wants it: in a request's header, or in a URL.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::location::Credentials;

/// No server takes a signed URL for longer.
pub const LINK_SECONDS_MAX: u64 = 7 * 86_400;
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// Names and values, of headers or of a query.
pub(crate) type Pairs = Vec<(&'static str, String)>;

/// Signs requests of one moment to one host.
pub(crate) struct Signer<'a> {
    pub(crate) credentials: &'a Credentials,
    pub(crate) region: &'a str,
    pub(crate) host: &'a str,
    /// Seconds since 1970.
    pub(crate) now: u64,
}

impl Signer<'_> {
    /// `headers` with all that a request needs beside.
    pub(crate) fn headers(&self, method: &str, path: &str, query: &str, mut headers: Pairs, body: &[u8]) -> Pairs {
        let body = hex(&Sha256::digest(body));
        headers.push(("host", self.host.to_owned()));
        headers.push(("x-amz-content-sha256", body.clone()));
        headers.push(("x-amz-date", stamp(self.now)));
        headers.extend(self.token("x-amz-security-token"));
        headers.sort();
        let (key, scope, names) = (&self.credentials.key, self.scope(), names(&headers));
        let signature = self.signature(method, path, query, &headers, &body);
        let value = format!("{ALGORITHM} Credential={key}/{scope},SignedHeaders={names},Signature={signature}");
        headers.push(("authorization", value));
        headers
    }

    /// The query with which anybody reads `path` for so many seconds.
    pub(crate) fn link_query(&self, path: &str, seconds: u64) -> String {
        let mut pairs = vec![
            ("X-Amz-Algorithm", ALGORITHM.to_owned()),
            ("X-Amz-Credential", format!("{}/{}", self.credentials.key, self.scope())),
            ("X-Amz-Date", stamp(self.now)),
            ("X-Amz-Expires", seconds.to_string()),
            ("X-Amz-SignedHeaders", "host".to_owned()),
        ];
        pairs.extend(self.token("X-Amz-Security-Token"));
        let (query, headers) = (query(pairs), vec![("host", self.host.to_owned())]);
        let signature = self.signature("GET", path, &query, &headers, "UNSIGNED-PAYLOAD");
        format!("{query}&X-Amz-Signature={signature}")
    }

    fn token(&self, name: &'static str) -> Option<(&'static str, String)> {
        self.credentials.token.clone().map(|token| (name, token))
    }

    fn scope(&self) -> String {
        format!("{}/{}/s3/aws4_request", &stamp(self.now)[..8], self.region)
    }

    fn signature(&self, method: &str, path: &str, query: &str, headers: &Pairs, body: &str) -> String {
        let lines: String = headers
            .iter()
            .map(|(name, value)| format!("{name}:{value}\n"))
            .collect();
        let request = format!("{method}\n{path}\n{query}\n{lines}\n{}\n{body}", names(headers));
        let (scope, request) = (self.scope(), hex(&Sha256::digest(request)));
        let secret = format!("AWS4{}", self.credentials.secret).into_bytes();
        let key = scope.split('/').fold(secret, |key, part| keyed(&key, part));
        hex(&keyed(
            &key,
            &format!("{ALGORITHM}\n{}\n{scope}\n{request}", stamp(self.now)),
        ))
    }
}

/// A query in the one spelling that is signed.
pub(crate) fn query(mut pairs: Pairs) -> String {
    let escaped = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    pairs.sort();
    let pair = |(name, value): &(&str, String)| format!("{name}={}", value.bytes().map(escaped).collect::<String>());
    pairs.iter().map(pair).collect::<Vec<_>>().join("&")
}

fn names(headers: &Pairs) -> String {
    headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";")
}

fn keyed(key: &[u8], text: &str) -> Vec<u8> {
    let mut code = Hmac::<Sha256>::new_from_slice(key).expect("a key may have any length");
    code.update(text.as_bytes());
    code.finalize().into_bytes().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Such as `20130524T000000Z`.
fn stamp(seconds: u64) -> String {
    let at = jiff::Timestamp::from_second(seconds.cast_signed()).expect("the clock is before the year 10000");
    at.strftime("%Y%m%dT%H%M%SZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_know_leap_years() {
        assert_eq!(stamp(0), "19700101T000000Z");
        assert_eq!(stamp(1_709_251_199), "20240229T235959Z");
        assert_eq!(stamp(1_798_761_600), "20270101T000000Z");
    }

    /// The example key and requests of S3's manual.
    #[test]
    fn signatures_are_those_of_the_manual() {
        let credentials = Credentials {
            key: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned(),
            token: None,
        };
        let signer = Signer {
            credentials: &credentials,
            region: "us-east-1",
            host: "examplebucket.s3.amazonaws.com",
            now: 1_369_353_600,
        };
        let link = signer.link_query("/test.txt", 86_400);
        assert!(link.ends_with("=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404"));
        let headers = signer.headers("GET", "/test.txt", "", vec![("range", "bytes=0-9".to_owned())], b"");
        let (_, value) = headers.last().unwrap();
        assert!(value.ends_with("=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"));
    }
}
