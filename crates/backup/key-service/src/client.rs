//! One JSON request to a key service.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use object_store::{Access, StoreError, Trouble, WebService};
use serde_json::Value;

use crate::config::{REQUEST_TIMEOUT, RESPONSE_BYTES_MAX};
use crate::error::KeyError;
use crate::error::KeyErrorKind::{Denied, Invalid, Unavailable};

const CONNECTION_HINT: &str = "check the key service, its address and its CA certificate";

pub(crate) struct Request<'a> {
    pub(crate) endpoint: &'a str,
    pub(crate) authorities: Option<&'a Path>,
    pub(crate) path: &'a str,
    pub(crate) headers: &'a [(&'a str, &'a str)],
    pub(crate) signer: Option<(&'a str, &'a Access)>,
    pub(crate) body: Value,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    /// It is null if the body is not JSON.
    pub(crate) body: Value,
    server: String,
}

impl Request<'_> {
    pub(crate) fn send(self) -> Result<Response, KeyError> {
        let service = WebService::new(self.endpoint, self.authorities, REQUEST_TIMEOUT, RESPONSE_BYTES_MAX);
        let service = service.map_err(|error| Invalid.error(error.what, CONNECTION_HINT))?;
        let server = service.address().to_owned();
        let response = service.post(self.path, self.headers, self.body.to_string(), self.signer);
        let response = response.map_err(|StoreError { trouble, what, .. }| {
            let kind = match trouble {
                Trouble::Away | Trouble::Busy | Trouble::Full => Unavailable,
                Trouble::Denied | Trouble::NoPlace => Denied,
                Trouble::Access => Invalid,
            };
            kind.error(format!("{server}: {what}"), CONNECTION_HINT)
        })?;
        Ok(Response {
            status: response.status().as_u16(),
            body: serde_json::from_slice(response.body()).unwrap_or_default(),
            server,
        })
    }
}

impl Response {
    /// The string at a JSON pointer.
    pub(crate) fn text(&self, pointer: &str) -> Result<&str, KeyError> {
        self.body
            .pointer(pointer)
            .and_then(Value::as_str)
            .ok_or_else(|| self.unexpected())
    }

    /// The base64 string at a JSON pointer, decoded.
    pub(crate) fn bytes(&self, pointer: &str) -> Result<Vec<u8>, KeyError> {
        STANDARD.decode(self.text(pointer)?).map_err(|_| self.unexpected())
    }

    /// The error for a response that has no particular meaning in the service's protocol.
    pub(crate) fn unexpected(&self) -> KeyError {
        let (kind, what) = match self.status {
            200..=299 => (Unavailable, "does not answer as a key service does"),
            300..=399 => (Unavailable, "redirects the request, and redirects are not followed"),
            401 | 403 => (Denied, "refuses the credentials"),
            408 | 412 | 429 | 500.. => (Unavailable, "is failing or overloaded"),
            _ => (Invalid, "rejects the request"),
        };
        kind.error(
            format!("{} {what} (HTTP {})", self.server, self.status),
            CONNECTION_HINT,
        )
    }
}
