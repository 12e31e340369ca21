//! Explains a service's error response.
//!
//! Invariant: a service's text is not quoted if it concerns authentication, or repeats a part of a credential.

use std::time::Duration;

use object_store::{ServiceResponse, retry};
use serde_json::Value;
use service_messages::{Class, Failure};

use crate::config::QUOTED_CHARACTERS_MAX;

/// A text that has this many consecutive bytes of a credential is withheld.
const SECRET_PART_BYTES: usize = 12;
/// Where AWS, OpenAI, Lambda's runtimes and common web frameworks put the message.
const MESSAGE_FIELDS: [&str; 6] = [
    "/message",
    "/Message",
    "/error/message",
    "/errorMessage",
    "/error",
    "/detail",
];
/// AWS's JSON protocol reports these with the status 400.
const DENIED_CODES: [&str; 6] = [
    "AccessDenied",
    "Signature",
    "ExpiredToken",
    "UnrecognizedClient",
    "Authentication",
    "TokenId",
];
/// OpenAI sends this code with the status 429 when an account has no credit.
const NO_CREDIT_CODE: &str = "insufficient_quota";
/// Lambda sends this code in place of running a function.
const NOT_INVOKED_CODE: &str = "TooManyRequestsException";

/// An attempt that did not succeed.
pub(crate) struct FailedAttempt {
    pub(crate) failure: Failure,
    /// Whether the same request may succeed later.
    pub(crate) is_transient: bool,
    /// False only if the service has certainly not acted on the request.
    pub(crate) may_have_run: bool,
    /// The pause that the service has asked for.
    pub(crate) retry_after: Option<Duration>,
}

/// Classifies a response whose status is not 2xx. `subject` is, for example, `model "fraud"`.
pub(crate) fn explain(subject: &str, response: &ServiceResponse) -> FailedAttempt {
    let (status, code) = (response.status, error_code(response).unwrap_or_default());
    let is_one_of = |codes: &[&str]| codes.iter().any(|known| code.contains(known));
    let (class, what, hint) = match status {
        300..400 => (
            Class::InvalidResponse,
            "redirected the request",
            "Redirects are not followed. Register the final URL.",
        ),
        _ if matches!(status, 401 | 403 | 407) || is_one_of(&DENIED_CODES) => (
            Class::Denied,
            "refused the credentials",
            "Check the registered credentials, their permissions and this host's clock.",
        ),
        _ if retry::is_throttling(status, &code) => (
            Class::Throttled,
            "is throttling requests",
            "Check its quota, or register it with a lower --concurrency or a longer --timeout.",
        ),
        404 | 405 => (
            Class::NotFound,
            "was not found at its URL",
            "Check its --url and its --remote-name.",
        ),
        408 | 504 => (Class::Timeout, "timed out", "Try again later, or send smaller inputs."),
        413 => (
            Class::TooLarge,
            "rejected the request as too large",
            "Send smaller inputs.",
        ),
        424 | 500 if !retry::is_outage(&code) => {
            (Class::Failed, "failed", "Check the input, and the log of the service.")
        }
        400..500 if !retry::is_outage(&code) => (
            Class::InvalidInput,
            "rejected the input",
            "Check the arguments of the call.",
        ),
        _ => (
            Class::Unavailable,
            "is unavailable",
            "Check the health of the service, and try again.",
        ),
    };
    let detail = if class == Class::Denied {
        String::new()
    } else {
        detail(response)
    };
    let message = format!(
        "{subject} {what} ({}){detail}",
        format!("HTTP {status} {code}").trim_end()
    );
    FailedAttempt {
        failure: Failure::new(class, message).hint(hint),
        is_transient: class != Class::Denied && code != NO_CREDIT_CODE && retry::is_transient(status, &code),
        may_have_run: (status, code.as_str()) != (429, NOT_INVOKED_CODE),
        retry_after: response.retry_after(),
    }
}

/// A colon and the message in the body, or nothing.
pub(crate) fn detail(response: &ServiceResponse) -> String {
    let (text, json) = (
        String::from_utf8_lossy(&response.body),
        serde_json::from_slice::<Value>(&response.body),
    );
    let message = match &json {
        Ok(json) => MESSAGE_FIELDS.iter().find_map(|field| json.pointer(field)?.as_str()),
        Err(_) => Some(text.trim_start()).filter(|text| !text.starts_with('<')),
    };
    let quoted = message.and_then(|message| quote(message, response));
    quoted.map(|message| format!(": {message}")).unwrap_or_default()
}

/// The beginning of a text from `response` on one line, if it may be shown.
pub(crate) fn quote(text: &str, response: &ServiceResponse) -> Option<String> {
    let text = String::from_iter(text.trim().chars().take(QUOTED_CHARACTERS_MAX));
    let is_repeated = |secret: &String| {
        let length = secret.len().clamp(1, SECRET_PART_BYTES);
        let mut parts = secret.as_bytes().windows(length);
        parts.any(|part| text.as_bytes().windows(length).any(|own| own == part))
    };
    (!text.is_empty() && !response.secrets.iter().any(is_repeated)).then(|| text.replace(char::is_control, " "))
}

fn error_code(response: &ServiceResponse) -> Option<String> {
    let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let name = response
        .header("x-amzn-errortype")
        .or(json["__type"].as_str())
        .or(json["error"]["code"].as_str())?;
    let code = name.split(':').next()?.rsplit('#').next()?;
    quote(code, response).filter(|code| code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(status: u16, body: &'static str) -> String {
        let response = ServiceResponse {
            status,
            headers: http::HeaderMap::new(),
            body: body.into(),
            secrets: vec!["token/0123456789abcdef".to_owned()],
        };
        explain("it", &response).failure.message
    }

    #[test]
    fn a_message_is_quoted_unless_it_may_contain_a_credential() {
        assert_eq!(
            message(400, r#"{"error":{"message":"too\nlong"}}"#),
            "it rejected the input (HTTP 400): too long"
        );
        assert_eq!(message(500, "got token%2F0123456789abcdef"), "it failed (HTTP 500)");
        assert_eq!(
            message(401, "wrong key tok***def"),
            "it refused the credentials (HTTP 401)"
        );
        assert_eq!(
            message(
                400,
                r#"{"__type":"a#InvalidSignatureException","message":"the canonical request"}"#
            ),
            "it refused the credentials (HTTP 400 InvalidSignatureException)"
        );
    }
}
