//! The requests and their results.
//!
//! The reply to a batch is an empty frame, followed by one frame for each row, in order. A failure in place of the empty frame
//! applies to the whole batch.

use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::{frame, s3};

/// The first message of a connection. It is not `Debug`, because it holds users' data.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Each row's result is a [`Sentiment`]. The gateway chooses the model.
    Sentiment(Vec<SentimentInput>),
    /// Each row's result is a `String`: its row of the response, for [`crate::csv::value_of`].
    SageMaker {
        /// The registered name.
        endpoint: String,
        /// One [`crate::csv::encode_row`] for each row.
        rows: Vec<String>,
    },
    /// Each row's result is a `String`: the body of the response.
    Bedrock {
        /// The registered name.
        model: String,
        /// The calls' other arguments.
        rows: Vec<BedrockInput>,
    },
    /// Each row's result is a `Vec<f64>`.
    Embeddings {
        /// The registered name.
        model: String,
        /// The calls' other arguments.
        rows: Vec<EmbeddingInput>,
    },
    /// The reply is an [`InvocationResult`].
    Lambda(Invocation),
    /// The messages that follow are described in [`s3`].
    S3(s3::Request),
}

/// The results of a batch: exactly one for each row, in order.
pub type Rows<T> = Vec<Result<T, Failure>>;

/// The arguments of `detect_sentiment`.
#[derive(Clone, Serialize, Deserialize)]
pub struct SentimentInput {
    /// The text to classify.
    pub text: String,
    /// A language code such as `en`.
    pub language: String,
}

/// The result of `detect_sentiment`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sentiment {
    /// `POSITIVE`, `NEGATIVE`, `NEUTRAL` or `MIXED`.
    pub sentiment: String,
    /// Its probability, from 0 to 1.
    pub confidence: f32,
}

/// The arguments of `invoke_model`.
#[derive(Clone, Serialize, Deserialize)]
pub struct BedrockInput {
    /// The media type of `body`.
    pub content_type: String,
    /// The media type of the response.
    pub accept: String,
    /// The model's input.
    pub body: String,
}

/// The arguments of `invoke_model_get_embeddings`.
#[derive(Clone, Serialize, Deserialize)]
pub struct EmbeddingInput {
    /// The media type of `body`.
    pub content_type: String,
    /// The field of the response that holds the vector.
    pub json_key: String,
    /// The model's input.
    pub body: String,
}

/// The arguments of a Lambda call, as SQL gave them. The gateway validates them.
#[derive(Clone, Serialize, Deserialize)]
pub struct Invocation {
    /// A registered name, or an ARN that contains one. Either may end in a qualifier.
    pub function: String,
    /// JSON.
    pub payload: String,
    /// The function's region.
    pub region: Option<String>,
    /// `RequestResponse`, `Event` or `DryRun`.
    pub invocation_type: String,
    /// `None` or `Tail`.
    pub log_type: String,
    /// The client context in JSON.
    pub context: Option<String>,
    /// A version or an alias.
    pub qualifier: Option<String>,
}

/// The result of a Lambda call. An error that the function raised is a [`Failure`] instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InvocationResult {
    /// The HTTP status.
    pub status_code: u16,
    /// Valid JSON, unless the response has no body.
    pub payload: Option<String>,
    /// The version that ran.
    pub executed_version: Option<String>,
    /// The end of the function's log, in Base64 as Lambda returns it.
    pub log_result: Option<String>,
}

/// The result of one row, as the body of a frame.
pub trait Output: Serialize + for<'a> Deserialize<'a> {
    /// The body.
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        frame::encode(self)
    }

    /// The result in a body.
    fn decode(body: &[u8]) -> Result<Self, Failure> {
        frame::decode(body)
    }
}

impl Output for Sentiment {}
impl Output for String {}

/// Vectors travel as little-endian numbers, which is exact and needs no parsing.
impl Output for Vec<f64> {
    fn encode(&self) -> Result<Vec<u8>, Failure> {
        Ok(self.iter().flat_map(|number| number.to_le_bytes()).collect())
    }

    fn decode(body: &[u8]) -> Result<Self, Failure> {
        match body.as_chunks::<8>() {
            (numbers, []) => Ok(numbers.iter().copied().map(f64::from_le_bytes).collect()),
            _ => Err(frame::malformed()),
        }
    }
}
