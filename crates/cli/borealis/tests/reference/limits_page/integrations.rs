//! The limits of models, Lambda functions and S3 from SQL.

use std::time::Duration;

use local_models::config as local;
use model_gateway::config as gateway;
use service_messages::config as messages;

use super::fixed::Row;
use super::quantities::{size, time};

const REFUSED: &str = "The registration is refused.";
const FAILS: &str = "The call fails.";
const DIVIDED: &str = "The rows are sent in several requests.";

pub fn rows() -> Vec<Row> {
    [registrations(), calls(), local_models(), transfers()].concat()
}

fn registrations() -> Vec<Row> {
    vec![
        (
            "Registered models, functions and buckets of a cluster",
            gateway::REGISTRATIONS_MAX.to_string(),
            REFUSED,
        ),
        (
            "Name of a model or a function",
            size(gateway::NAME_BYTES_MAX as u64),
            REFUSED,
        ),
        (
            "`--timeout` of a model or a function",
            time(Duration::from_secs(gateway::TIMEOUT_SECONDS_MAX)),
            REFUSED,
        ),
        (
            "`--concurrency` of a model or a function",
            gateway::CONCURRENCY_MAX.to_string(),
            REFUSED,
        ),
    ]
}

fn calls() -> Vec<Row> {
    vec![
        (
            "Calls in progress on an instance",
            gateway::CALLS_MAX.to_string(),
            FAILS,
        ),
        ("Rows in a batch", messages::BATCH_ROWS_MAX.to_string(), DIVIDED),
        (
            "Rows in a query's first batch",
            messages::FIRST_BATCH_ROWS.to_string(),
            DIVIDED,
        ),
        (
            "Rows in a batch of a Bedrock function",
            messages::BEDROCK_BATCH_ROWS_MAX.to_string(),
            DIVIDED,
        ),
        (
            "Rows and inputs that a query holds for a batch",
            size(messages::BATCH_BYTES_MAX as u64),
            DIVIDED,
        ),
        (
            "Texts in a request to Comprehend",
            gateway::COMPREHEND_ROWS_MAX.to_string(),
            DIVIDED,
        ),
        (
            "Texts in a request for OpenAI embeddings",
            gateway::OPENAI_ROWS_MAX.to_string(),
            DIVIDED,
        ),
        (
            "Request or response of a model or a function",
            size(gateway::BODY_BYTES_MAX as u64),
            "A batch is halved, and a single row fails.",
        ),
        ("Results of a batch", size(messages::RESULTS_BYTES_MAX as u64), FAILS),
        (
            "Rows of a batch that a model rejects",
            gateway::REJECTED_ROWS_MAX.to_string(),
            "The later rows fail without being sent.",
        ),
        (
            "Attempts while a model has never responded",
            object_store::retry::FIRST_ATTEMPTS.to_string(),
            FAILS,
        ),
        (
            "Attempts while a model answers with a plain HTTP 500",
            gateway::SERVER_ERROR_ATTEMPTS_MAX.to_string(),
            "A batch is halved, and a single row fails.",
        ),
        (
            "Idle time of a model gateway",
            time(gateway::IDLE_TIMEOUT),
            "It exits, and the next call starts another one.",
        ),
    ]
}

fn local_models() -> Vec<Row> {
    let ignored = "The model ignores the rest of the text.";
    vec![
        (
            "Tokens of a text for local embeddings",
            local::EMBEDDING_TOKENS_MAX.to_string(),
            ignored,
        ),
        (
            "Tokens of a text for local sentiment",
            local::SENTIMENT_TOKENS_MAX.to_string(),
            ignored,
        ),
        ("Text for a local model", size(local::TEXT_BYTES_MAX as u64), ignored),
        (
            "Threads of a local model in an instance",
            local::THREADS_MAX.to_string(),
            "Further calls wait.",
        ),
    ]
}

fn transfers() -> Vec<Row> {
    vec![
        (
            "Retries of a request of an S3 import or export",
            time(gateway::S3_RETRY_TIMEOUT),
            FAILS,
        ),
        ("Files of an export to S3", gateway::EXPORT_FILES_MAX.to_string(), FAILS),
    ]
}
