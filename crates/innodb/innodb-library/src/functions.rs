//! Aurora MySQL's functions for models and Lambda. Each call sends one row to the model gateway.
//!
//! Invariants, which each library keeps:
//! - A call needs `SUPER` or the service's role.
//! - Replication never repeats a call: the binlog gets the resulting rows, and a thread that applies a binlog calls nothing.

use std::ffi::CStr;
use std::ops::RangeInclusive;
use std::os::fd::BorrowedFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use service_messages::{
    BedrockInput, Class, Connection, Failure, Interest, Invocation, Rows, Sentiment, SentimentInput, csv,
};

use crate::instance::instance;
use crate::server::server;
use crate::sessions;

/// How often a waiting call looks for `KILL` and for the statement's timeout.
const KILL_CHECK_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 50_000_000,
};
const JSON: &str = "application/json";
const COMPREHEND_ROLE: &CStr = c"AWS_COMPREHEND_ACCESS";
const LAMBDA_ROLE: &CStr = c"AWS_LAMBDA_ACCESS";

/// An SQL function.
pub struct Function {
    /// Its name.
    pub name: &'static CStr,
    /// The role that may call it.
    pub role: &'static CStr,
    /// How many arguments it takes.
    pub arguments_count: RangeInclusive<u32>,
    /// The type of its result.
    pub returns: Returns,
    /// Whether a call does more than return a result.
    pub has_side_effects: bool,
    /// Carries out a call on its session's thread.
    pub call: Call,
}

/// Arguments and results are text, and `None` is NULL.
type Call = fn(&[Option<String>]) -> Result<Option<String>, Failure>;
/// An error ends the call of the gateway.
type Waited = Result<(), Failure>;

/// The SQL type of a result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Returns {
    /// A short word in ASCII.
    Label,
    /// Text of any length.
    Text,
    /// A floating-point number.
    Double,
}

/// All functions.
pub static FUNCTIONS: [Function; 6] = [
    Function {
        name: c"aws_comprehend_detect_sentiment",
        role: COMPREHEND_ROLE,
        arguments_count: 2..=3,
        returns: Returns::Label,
        has_side_effects: false,
        call: |arguments| Ok(detect_sentiment(arguments)?.map(|found| found.sentiment)),
    },
    Function {
        name: c"aws_comprehend_detect_sentiment_confidence",
        role: COMPREHEND_ROLE,
        arguments_count: 2..=3,
        returns: Returns::Double,
        has_side_effects: false,
        call: |arguments| Ok(detect_sentiment(arguments)?.map(|found| found.confidence.to_string())),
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
        call: |arguments| invoke_function(arguments, "RequestResponse"),
    },
    Function {
        name: c"lambda_async",
        role: LAMBDA_ROLE,
        arguments_count: 2..=2,
        returns: Returns::Text,
        has_side_effects: true,
        call: |arguments| invoke_function(arguments, "Event").and(Ok(None)),
    },
];

/// The refusal of an account that lacks a function's role.
pub fn denial(role: &CStr, further_steps: &str) -> Failure {
    let role = role.to_string_lossy();
    let hint =
        format!("An administrator runs: CREATE ROLE IF NOT EXISTS {role}; GRANT {role} TO account;{further_steps}");
    Failure::new(Class::Denied, format!("the account lacks the role {role}")).hint(hint)
}

/// The number and the message of the error for a failed call.
pub fn error(function: &CStr, failure: &Failure) -> (u32, String) {
    let number = match failure.class {
        // `ER_FOREIGN_DATA_SOURCE_DOESNT_EXIST`, `ER_WRONG_ARGUMENTS`, `ER_NOT_SUPPORTED_YET`, `ER_SPECIFIC_ACCESS_DENIED_ERROR`.
        Class::NotFound => 1431,
        Class::InvalidInput => 1210,
        Class::Unsupported => 1235,
        Class::Denied => 1227,
        // `ER_CONNECT_TO_FOREIGN_DATA_SOURCE`, `ER_QUERY_ON_FOREIGN_DATA_SOURCE`, `ER_QUERY_INTERRUPTED`.
        Class::Unavailable | Class::Timeout | Class::Throttled => 1429,
        Class::TooLarge | Class::InvalidResponse | Class::Failed => 1430,
        Class::Cancelled => 1317,
    };
    let hint = failure
        .hint
        .as_ref()
        .map(|hint| format!(". {hint}"))
        .unwrap_or_default();
    (number, format!("{}: {failure}{hint}", function.to_string_lossy()))
}

/// Connects to the model gateway, unless the statement has been killed.
fn gateway() -> Result<Connection<impl FnMut(BorrowedFd<'_>, Interest) -> Waited>, Failure> {
    check_for_kill()?;
    let instance = instance().ok_or_else(|| Failure::new(Class::Unavailable, "the server has no instance"))?;
    Connection::open(&instance.folder.join(service_messages::SOCKET), wait)
}

fn wait(socket: BorrowedFd<'_>, interest: Interest) -> Waited {
    let event = match interest {
        Interest::Read => PollFlags::IN,
        Interest::Write => PollFlags::OUT,
    };
    let mut polled = Ok(0);
    server().while_waiting(&mut || polled = poll(&mut [PollFd::new(&socket, event)], Some(&KILL_CHECK_INTERVAL)));
    match polled {
        Ok(_) | Err(Errno::INTR) => check_for_kill(),
        Err(error) => Err(Failure::new(
            Class::Unavailable,
            format!("the wait for the model gateway failed: {error}"),
        )),
    }
}

fn check_for_kill() -> Waited {
    match server().is_killed() {
        false => Ok(()),
        true => Err(Failure::new(Class::Cancelled, "query execution was interrupted")),
    }
}

fn detect_sentiment(arguments: &[Option<String>]) -> Result<Option<Sentiment>, Failure> {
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
    only(gateway()?.detect_sentiment(vec![SentimentInput { text, language }])?).map(Some)
}

fn invoke_endpoint(arguments: &[Option<String>]) -> Result<Option<String>, Failure> {
    let endpoint = required(&arguments[0], "the endpoint's name")?;
    let row = csv::encode_row(arguments[1..].iter().map(Option::as_ref));
    only(gateway()?.invoke_endpoint(&endpoint, vec![row])?).map(|row| csv::value_of(&row))
}

fn invoke_model(arguments: &[Option<String>]) -> Result<Option<String>, Failure> {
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
    only(gateway()?.invoke_model(&model, vec![row])?).map(Some)
}

fn invoke_function(arguments: &[Option<String>], kind: &str) -> Result<Option<String>, Failure> {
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
    Ok(gateway()?.invoke_function(invocation)?.payload)
}

fn required(argument: &Option<String>, name: &str) -> Result<String, Failure> {
    let missing = || Failure::new(Class::InvalidInput, format!("{name} must not be NULL"));
    argument.clone().ok_or_else(missing)
}

fn only<T>(mut rows: Rows<T>) -> Result<T, Failure> {
    rows.pop().expect("the client returns one result for each row")
}
