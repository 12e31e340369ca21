//! Aurora MySQL's functions for models and Lambda. Each call sends one row to the model gateway.
//!
//! They are built-in plugins, so every server has them, and no table, dump or binlog mentions their definitions.
//!
//! Invariants:
//! - A call needs `SUPER` or the service's role.
//! - Replication never repeats a call: the binlog gets the resulting rows, and a thread that applies a binlog calls nothing.

mod bindings;
mod item;
mod session;
mod text;

use std::ffi::CStr;

use service_messages::{BedrockInput, Class, Failure, Invocation, Rows, Sentiment, SentimentInput, csv};

use self::item::{Function, Returns};
use self::session::Session;
use crate::{calls, plugins, sessions};

const JSON: &str = "application/json";
const COMPREHEND_ROLE: &CStr = c"AWS_COMPREHEND_ACCESS";
const LAMBDA_ROLE: &CStr = c"AWS_LAMBDA_ACCESS";

static FUNCTIONS: [Function; 6] = [
    Function {
        name: c"aws_comprehend_detect_sentiment",
        role: COMPREHEND_ROLE,
        arguments_count: 2..=3,
        returns: Returns::Label,
        has_side_effects: false,
        call: |session, arguments| Ok(detect_sentiment(session, arguments)?.map(|found| found.sentiment)),
    },
    Function {
        name: c"aws_comprehend_detect_sentiment_confidence",
        role: COMPREHEND_ROLE,
        arguments_count: 2..=3,
        returns: Returns::Double,
        has_side_effects: false,
        call: |session, arguments| Ok(detect_sentiment(session, arguments)?.map(|found| found.confidence.to_string())),
    },
    Function {
        name: c"aws_sagemaker_invoke_endpoint",
        role: c"AWS_SAGEMAKER_ACCESS",
        arguments_count: 2..=u32::MAX,
        returns: Returns::Text,
        has_side_effects: false,
        call: invoke_endpoint,
    },
    Function {
        name: c"aws_bedrock_invoke_model",
        role: c"AWS_BEDROCK_ACCESS",
        arguments_count: 2..=4,
        returns: Returns::Text,
        has_side_effects: false,
        call: invoke_model,
    },
    Function {
        name: c"lambda_sync",
        role: LAMBDA_ROLE,
        arguments_count: 2..=2,
        returns: Returns::Text,
        has_side_effects: true,
        call: |session, arguments| invoke_function(session, arguments, "RequestResponse"),
    },
    Function {
        name: c"lambda_async",
        role: LAMBDA_ROLE,
        arguments_count: 2..=2,
        returns: Returns::Text,
        has_side_effects: true,
        call: |session, arguments| invoke_function(session, arguments, "Event").and(Ok(None)),
    },
];

/// Must run before MariaDB's `main`. A release that lacks a symbol starts without the functions.
pub(crate) fn install() {
    match session::SERVER
        .error()
        .or(text::SERVER.error())
        .or(item::SERVER.error())
    {
        None => plugins::install(&FUNCTIONS.each_ref().map(item::plugin)),
        Some(error) => calls::complain(format_args!(
            "the functions for models and Lambda are not available: {error}"
        )),
    }
}

fn detect_sentiment(session: &Session, arguments: &[Option<String>]) -> Result<Option<Sentiment>, Failure> {
    // A batch of one row is within every valid limit.
    if let Some(Some(limit)) = arguments.get(2)
        && !limit.parse::<u64>().is_ok_and(|limit| 0 < limit)
    {
        return Err(Failure::new(
            Class::InvalidInput,
            "max_batch_size must be a positive integer",
        ));
    }
    let (Some(text), Some(language)) = (arguments[0].clone(), arguments[1].clone()) else {
        return Ok(None);
    };
    only(
        session
            .gateway()?
            .detect_sentiment(vec![SentimentInput { text, language }])?,
    )
    .map(Some)
}

fn invoke_endpoint(session: &Session, arguments: &[Option<String>]) -> Result<Option<String>, Failure> {
    let endpoint = required(&arguments[0], "the endpoint's name")?;
    let row = csv::encode_row(arguments[1..].iter().map(Option::as_ref));
    only(session.gateway()?.invoke_endpoint(&endpoint, vec![row])?).map(|row| csv::value_of(&row))
}

fn invoke_model(session: &Session, arguments: &[Option<String>]) -> Result<Option<String>, Failure> {
    let model = required(&arguments[0], "the model's ID")?;
    let Some(body) = arguments[1].clone() else {
        return Ok(None);
    };
    let media_type = |index: usize| {
        arguments
            .get(index)
            .cloned()
            .flatten()
            .unwrap_or_else(|| JSON.to_owned())
    };
    let row = BedrockInput {
        content_type: media_type(2),
        accept: media_type(3),
        body,
    };
    only(session.gateway()?.invoke_model(&model, vec![row])?).map(Some)
}

fn invoke_function(session: &Session, arguments: &[Option<String>], kind: &str) -> Result<Option<String>, Failure> {
    let invocation = Invocation {
        function: required(&arguments[0], "the function's name")?,
        payload: required(&arguments[1], "the payload")?,
        region: None,
        invocation_type: kind.to_owned(),
        log_type: "None".to_owned(),
        context: None,
        qualifier: None,
    };
    sessions::before_external_effect();
    Ok(session.gateway()?.invoke_function(invocation)?.payload)
}

fn required(argument: &Option<String>, name: &str) -> Result<String, Failure> {
    let missing = || Failure::new(Class::InvalidInput, format!("{name} must not be NULL"));
    argument.clone().ok_or_else(missing)
}

fn only<T>(mut rows: Rows<T>) -> Result<T, Failure> {
    rows.pop().expect("the client returns one result for each row")
}
