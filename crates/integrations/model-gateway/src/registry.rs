//! What the operator has registered for a cluster. The types are not `Debug`, because they hold credentials.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use local_models::Kind;
use object_store::{Access, Location};
use serde::{Deserialize, Serialize};

/// The name of the model that serves `detect_sentiment`, which has no argument for one.
pub const SENTIMENT_MODEL: &str = "sentiment";

/// Everything that a cluster's SQL may name.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Registry {
    /// The models, by the name that SQL uses.
    pub models: BTreeMap<String, Model>,
    /// The Lambda functions, by the name that SQL uses.
    pub functions: BTreeMap<String, Service>,
    /// The buckets. No two have the same location, but one may contain another.
    pub buckets: Vec<Bucket>,
}

/// A registered model.
#[derive(Clone, Serialize, Deserialize)]
pub struct Model {
    /// What its server speaks.
    pub protocol: Protocol,
    /// How that is reached. A local model has no server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
}

/// The protocol of a model's server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// SageMaker Runtime's `InvokeEndpoint`, or a container's `/invocations`.
    SageMaker,
    /// Bedrock Runtime's `InvokeModel`.
    Bedrock,
    /// Comprehend's `BatchDetectSentiment`.
    Comprehend,
    /// OpenAI's embeddings and chat completions.
    OpenAi,
    /// The embedding model that the gateway runs itself.
    #[serde(rename = "local-embeddings")]
    LocalEmbeddings,
    /// The sentiment model that the gateway runs itself.
    #[serde(rename = "local-sentiment")]
    LocalSentiment,
}

/// The server of a model or a function.
#[derive(Clone, Serialize, Deserialize)]
pub struct Service {
    /// Its URL, which is always present, its region and its AWS credentials. Without credentials, requests are not signed.
    pub access: Access,
    /// A bearer token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_key: Option<String>,
    /// The name that the server knows, in place of the registered one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_name: Option<String>,
    /// The time for one request with its retries.
    pub timeout_seconds: u64,
    /// The simultaneous requests of one instance.
    pub concurrency: usize,
}

/// A bucket, or a prefix in one.
#[derive(Clone, Serialize, Deserialize)]
pub struct Bucket {
    /// It is never a folder.
    pub location: Location,
    /// Without credentials, SQL has to supply them.
    pub access: Access,
    /// Whether SQL may export to it.
    pub is_writable: bool,
}

impl Registry {
    /// The content of a registry's file. A cluster has no file until its first registration.
    pub fn read(file: &Path) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            content => content.map(Some),
        }
    }

    /// Decodes that content. The error does not quote it.
    pub fn parse(content: Option<&[u8]>) -> io::Result<Registry> {
        serde_json::from_slice(content.unwrap_or(b"{}"))
            .map_err(|error| io::Error::other(format!("line {} is invalid", error.line())))
    }
}

impl Protocol {
    /// The first part of the host name of Amazon's server.
    pub fn amazon_prefix(self) -> Option<&'static str> {
        match self {
            Protocol::SageMaker => Some("runtime.sagemaker"),
            Protocol::Bedrock => Some("bedrock-runtime"),
            Protocol::Comprehend => Some("comprehend"),
            Protocol::OpenAi | Protocol::LocalEmbeddings | Protocol::LocalSentiment => None,
        }
    }

    /// The model, if it is a local one.
    pub fn local_kind(self) -> Option<Kind> {
        match self {
            Protocol::LocalEmbeddings => Some(Kind::Embeddings),
            Protocol::LocalSentiment => Some(Kind::Sentiment),
            _ => None,
        }
    }
}
