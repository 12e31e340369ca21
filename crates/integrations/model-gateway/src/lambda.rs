//! Lambda's `Invoke`.
//!
//! Invariant: SQL chooses at most the version of a registered function. It cannot reach another account or region.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use object_store::{ServiceRequest, ServiceResponse};
use serde::de::IgnoredAny;
use service_messages::{Class, Failure, Invocation, InvocationResult};

use crate::call::Call;
use crate::config::NAME_BYTES_MAX;
use crate::endpoint::{Endpoint, escape};
use crate::refusal;

/// Lambda's limit for the client context in Base64.
const CONTEXT_BYTES_MAX: usize = 3583;

/// The parts of a function's name, partial ARN or ARN.
#[derive(Debug, PartialEq)]
pub struct FunctionName<'a> {
    /// The region of an ARN.
    pub region: Option<&'a str>,
    account: Option<&'a str>,
    /// The bare name.
    pub name: &'a str,
    qualifier: Option<&'a str>,
}

impl<'a> FunctionName<'a> {
    /// Takes the forms that Lambda takes.
    pub fn parse(text: &'a str) -> Result<FunctionName<'a>, Failure> {
        let malformed = || invalid("the function is not named by a name or a Lambda ARN");
        let parts = Vec::from_iter(text.splitn(9, ':'));
        let (region, account, rest) = match parts.as_slice() {
            _ if !parts.iter().copied().all(is_word) => return Err(malformed()),
            ["arn", _, "lambda", region, account, "function", rest @ ..] => (Some(*region), Some(*account), rest),
            [account, "function", rest @ ..] if !rest.is_empty() => (None, Some(*account), rest),
            rest => (None, None, rest),
        };
        match rest {
            [name] | [name, _] => Ok(FunctionName {
                region,
                account,
                name,
                qualifier: rest.get(1).copied(),
            }),
            _ => Err(malformed()),
        }
    }
}

pub(crate) fn invoke(call: &Call, endpoint: &Endpoint, invocation: &Invocation) -> Result<InvocationResult, Failure> {
    check_arguments(invocation)?;
    let context = invocation.context.as_ref().map(|context| STANDARD.encode(context));
    let mut headers = vec![
        ("x-amz-invocation-type", invocation.invocation_type.as_str()),
        ("x-amz-log-type", invocation.log_type.as_str()),
    ];
    headers.extend(context.as_deref().map(|context| ("x-amz-client-context", context)));
    let request = ServiceRequest {
        signing_name: "lambda",
        path: &path(endpoint, invocation)?,
        headers: &headers,
        body: invocation.payload.clone().into(),
    };
    let response = endpoint
        .post_once(call, &request)
        .map_err(|failure| match failure.class {
            Class::Timeout | Class::Unavailable | Class::Failed => {
                failure.hint("The call is not retried, and the function may have run. Check before you call it again.")
            }
            _ => failure,
        })?;
    decode(endpoint, &response).map_err(|failure| failure.hint("The function has run. Its own log has the details."))
}

fn check_arguments(invocation: &Invocation) -> Result<(), Failure> {
    let require = |holds: bool, rule: &str| if holds { Ok(()) } else { Err(invalid(rule)) };
    let is_one_of = |text: &str, words: &[&str]| words.contains(&text);
    require(
        is_one_of(&invocation.invocation_type, &["RequestResponse", "Event", "DryRun"]),
        "invocation_type must be RequestResponse, Event or DryRun",
    )?;
    require(
        is_one_of(&invocation.log_type, &["None", "Tail"]),
        "log_type must be None or Tail",
    )?;
    require(is_json(&invocation.payload), "the payload is not valid JSON")?;
    require(
        invocation.qualifier.as_deref().is_none_or(is_word),
        "qualifier is not a version or an alias",
    )?;
    require(
        invocation.region.as_deref().is_none_or(is_word),
        "region is not the name of a region",
    )?;
    let bytes_max = CONTEXT_BYTES_MAX / 4 * 3;
    require(
        invocation
            .context
            .as_ref()
            .is_none_or(|context| is_json(context) && context.len() <= bytes_max),
        &format!("context must be JSON of at most {bytes_max} bytes"),
    )
}

fn path(endpoint: &Endpoint, invocation: &Invocation) -> Result<String, Failure> {
    let (named, remote) = (
        FunctionName::parse(&invocation.function)?,
        FunctionName::parse(endpoint.remote_name())?,
    );
    let agree = |what: &str, values: &[Option<&str>]| {
        let mut given = values.iter().flatten();
        let Some(first) = given.next() else { return Ok(()) };
        given.find(|other| *other != first).map_or(Ok(()), |other| {
            Err(invalid(&format!(
                "the {what} of {} is {first}, but the call names {other}",
                endpoint.subject
            ))
            .hint("`borealis function list` shows how the function is registered."))
        })
    };
    agree(
        "region",
        &[
            endpoint.service.access.region.as_deref(),
            named.region,
            invocation.region.as_deref(),
        ],
    )?;
    agree("account", &[remote.account, named.account])?;
    agree(
        "qualifier",
        &[remote.qualifier, named.qualifier, invocation.qualifier.as_deref()],
    )?;
    let qualifier = named.qualifier.or(invocation.qualifier.as_deref());
    let query = qualifier.map(|qualifier| format!("?Qualifier={}", escape(qualifier)));
    Ok(format!(
        "/2015-03-31/functions/{}/invocations{}",
        escape(endpoint.remote_name()),
        query.unwrap_or_default()
    ))
}

fn decode(endpoint: &Endpoint, response: &ServiceResponse) -> Result<InvocationResult, Failure> {
    if response.headers.contains_key("x-amz-function-error") {
        let message = format!("{} raised an error{}", endpoint.subject, refusal::detail(response));
        return Err(Failure::new(Class::Failed, message));
    }
    let payload = Some(endpoint.text(&response.body)?).filter(|payload| !payload.is_empty());
    if !payload.is_none_or(is_json) {
        return Err(endpoint.invalid("a payload that is not JSON"));
    }
    Ok(InvocationResult {
        status_code: response.status,
        payload: payload.map(str::to_owned),
        executed_version: response.header("x-amz-executed-version").map(str::to_owned),
        log_result: response.header("x-amz-log-result").map(str::to_owned),
    })
}

fn is_word(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.$".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

fn invalid(message: &str) -> Failure {
    Failure::new(Class::InvalidInput, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_is_named_as_in_lambda_and_never_by_a_url() {
        let parts = |text| FunctionName::parse(text).map(|one| (one.region, one.account, one.name, one.qualifier));
        assert_eq!(parts("f:$LATEST"), Ok((None, None, "f", Some("$LATEST"))));
        assert_eq!(parts("12:function:f"), Ok((None, Some("12"), "f", None)));
        assert_eq!(
            parts("arn:aws:lambda:eu-west-1:12:function:f:7"),
            Ok((Some("eu-west-1"), Some("12"), "f", Some("7")))
        );
        for wrong in [
            "",
            "f:",
            "f:1:2",
            "../f",
            "http://example.com",
            "arn:aws:lambda:r:12:function",
        ] {
            assert!(parts(wrong).is_err(), "{wrong}");
        }
    }
}
