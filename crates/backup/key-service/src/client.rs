//! One JSON request to a key service, with its retries.

use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use object_store::retry::{self, Retries};
use object_store::{Access, ServiceClient, ServiceError, ServiceRequest, Trouble};
use serde_json::Value;

use crate::config::{REQUEST_TIMEOUT, RESPONSE_BYTES_MAX};
use crate::error::KeyError;
use crate::error::KeyErrorKind::{Denied, Invalid, Unavailable};

const CONNECTION_HINT: &str = "check the key service, its address, its CA certificate and any proxy";
const KEPT_CLIENTS_MAX: usize = 8;

pub(crate) struct Request<'a> {
    /// A request is signed for KMS if this has credentials.
    pub(crate) access: Access,
    pub(crate) path: &'a str,
    pub(crate) headers: &'a [(&'a str, &'a str)],
    pub(crate) body: Value,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    /// It is null if the body is not JSON.
    pub(crate) body: Value,
    server: String,
}

impl Request<'_> {
    /// Returns the last response, whatever its status.
    pub(crate) fn send(self) -> Result<Response, KeyError> {
        // The client of a role is kept while it works, so that its credentials outlast a failed renewal.
        static KEPT: Mutex<Vec<(Access, Arc<ServiceClient>)>> = Mutex::new(Vec::new());
        let kept = || KEPT.lock().unwrap_or_else(PoisonError::into_inner);
        let known = kept()
            .iter()
            .find(|(access, _)| *access == self.access)
            .map(|(_, client)| client.clone());
        let client = known.map_or_else(|| connect(&self.access).map(Arc::new), Ok)?;
        let response = self.send_with(&client);
        let mut kept = kept();
        kept.retain(|(access, _)| *access != self.access);
        if response.is_ok() && self.access.credential_source.is_some() {
            kept.insert(0, (self.access, client));
            kept.truncate(KEPT_CLIENTS_MAX);
        }
        response
    }

    fn send_with(&self, client: &ServiceClient) -> Result<Response, KeyError> {
        let request = ServiceRequest {
            signing_name: "kms",
            path: self.path,
            headers: self.headers,
            body: self.body.to_string().into(),
        };
        let (mut retries, mut previous) = (Retries::within(REQUEST_TIMEOUT), None);
        loop {
            let sent = client.post(&request, retries.time_left(), || false);
            // The last retry has had little time, so the failure before it is the cause.
            if let (Err(ServiceError::Timeout), Some(previous)) = (&sent, previous) {
                return previous;
            }
            let retry_after = sent.as_ref().ok().and_then(|response| response.retry_after());
            let outcome = sent
                .map_err(|error| explain(client.address(), error))
                .map(|response| Response {
                    status: response.status,
                    body: serde_json::from_slice(&response.body).unwrap_or_default(),
                    server: client.address().to_owned(),
                });
            let is_transient = outcome
                .as_ref()
                .map_or_else(|error| error.kind == Unavailable, Response::is_transient);
            match retries.next_pause(client.has_responded(), retry_after) {
                Some(pause) if is_transient => std::thread::sleep(pause),
                _ => return outcome,
            }
            previous = Some(outcome);
        }
    }
}

/// Checks the settings, and sends nothing.
pub(crate) fn connect(access: &Access) -> Result<ServiceClient, KeyError> {
    let client = ServiceClient::new(access, None, RESPONSE_BYTES_MAX as usize);
    let client = client.map_err(|error| Invalid.error(error.what, CONNECTION_HINT))?;
    if client.is_encrypted() || client.is_loopback() && access.proxy.is_none() {
        return Ok(client);
    }
    let why = "an endpoint that is behind a proxy or not on a loopback address must use https://";
    Err(Invalid.error(why, CONNECTION_HINT))
}

fn explain(server: &str, error: ServiceError) -> KeyError {
    let (kind, what) = match error {
        ServiceError::Cancelled | ServiceError::Timeout => (
            Unavailable,
            format!("no response within {} s", REQUEST_TIMEOUT.as_secs()),
        ),
        ServiceError::TooLarge => (
            Invalid,
            format!("the response is larger than {RESPONSE_BYTES_MAX} bytes"),
        ),
        ServiceError::Unsent(error) | ServiceError::Unreachable(error) => match error.trouble {
            Trouble::Away | Trouble::Busy | Trouble::Full => (Unavailable, error.what),
            Trouble::Denied | Trouble::NoPlace => (Denied, error.what),
            Trouble::Access => (Invalid, error.what),
        },
    };
    kind.error(format!("{server}: {what}"), CONNECTION_HINT)
}

impl Response {
    /// The error code of KMS, or nothing.
    pub(crate) fn code(&self) -> &str {
        let name = self.body["__type"].as_str().unwrap_or_default();
        name.rsplit('#').next().unwrap_or(name)
    }

    /// A node of Vault answers 412 until it has caught up with the active one.
    fn is_transient(&self) -> bool {
        self.status == 412 || retry::is_transient(self.status, self.code())
    }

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
            _ if self.is_transient() || 500 <= self.status => (Unavailable, "is failing or overloaded"),
            _ => (Invalid, "rejects the request"),
        };
        kind.error(
            format!("{} {what} (HTTP {})", self.server, self.status),
            CONNECTION_HINT,
        )
    }
}
