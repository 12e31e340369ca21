//! Operations on the models, Lambda functions and buckets that a cluster's SQL may use.

use serde::{Deserialize, Serialize};

use crate::backups::StoreOptions;
use crate::instances::Named;

/// The size of a file with a bearer token.
pub const API_KEY_BYTES_MAX: usize = 8192;

operations! {
    /// An operation on registered models, functions and buckets.
    IntegrationRequest {
        Query ListModels -> Vec<RegisteredService>;
        Change AddModel -> RegisteredService;
        Change PullModel -> PulledModel;
        Change RemoveModel -> Named;
        Query ListFunctions -> Vec<RegisteredService>;
        Change AddFunction -> RegisteredService;
        Change RemoveFunction -> Named;
        Query ListBuckets -> Vec<RegisteredBucket>;
        Change AddBucket -> RegisteredBucket;
        Change RemoveBucket -> Named;
    }
}

/// Lists the models by name.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListModels;

/// Lets SQL call a model.
#[derive(Clone, Serialize, Deserialize)]
pub struct AddModel {
    /// The name that SQL uses.
    pub name: String,
    /// `sagemaker`, `bedrock`, `comprehend` or `openai`.
    pub protocol: String,
    /// How it is reached.
    pub service: ServiceOptions,
    /// Whether it may replace a model of that name.
    pub replace: bool,
}

/// Installs a local model on this host, and lets SQL call it. It uses the environment's `HF_ENDPOINT`, proxy and certificates.
#[derive(Clone, Serialize, Deserialize)]
pub struct PullModel {
    /// `embeddings` or `sentiment`.
    pub model: String,
    /// The name that SQL uses, if it is another one.
    pub name: Option<String>,
    /// A folder with the files, in place of a download.
    pub from: Option<std::path::PathBuf>,
    /// A library of ONNX Runtime, in place of the pinned one.
    pub runtime: Option<std::path::PathBuf>,
    /// Whether it may replace another model of that name.
    pub replace: bool,
}

/// A local model that runs on this host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PulledModel {
    /// The name that SQL uses.
    pub name: String,
    /// Its repository on Hugging Face.
    pub repository: String,
    /// The other hosts that can run instances. Each needs its own copy.
    pub other_hosts: Vec<String>,
}

/// Removes a model's registration and its credentials.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveModel {
    /// The model.
    pub name: String,
}

/// Lists the Lambda functions by name.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListFunctions;

/// Lets SQL call a Lambda function.
#[derive(Clone, Serialize, Deserialize)]
pub struct AddFunction {
    /// The name that SQL uses, alone or in an ARN.
    pub name: String,
    /// How it is reached.
    pub service: ServiceOptions,
    /// Whether it may replace a function of that name.
    pub replace: bool,
}

/// Removes a function's registration and its credentials.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveFunction {
    /// The function.
    pub name: String,
}

/// Lists the buckets by URL.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListBuckets;

/// Lets SQL import from a bucket, and optionally export to it.
#[derive(Clone, Serialize, Deserialize)]
pub struct AddBucket {
    /// `s3://BUCKET`, optionally with a prefix.
    pub url: String,
    /// How it is reached.
    pub store: StoreOptions,
    /// Whether no credentials are stored, so that SQL has to supply them.
    pub without_credentials: bool,
    /// Whether SQL may export to it.
    pub is_writable: bool,
    /// Whether it may replace a registration with that URL.
    pub replace: bool,
}

/// Removes a bucket's registration and its credentials. The objects stay.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveBucket {
    /// The registered URL.
    pub url: String,
}

/// How a model or a function is reached. It is not `Debug`, because it may hold credentials.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceOptions {
    /// The name that the server knows, in place of the registered one.
    pub remote_name: Option<String>,
    /// The endpoint, the region, the AWS credentials, the trusted certificates and the proxy.
    pub access: StoreOptions,
    /// The content of a file with a bearer token, of at most [`API_KEY_BYTES_MAX`] bytes.
    pub api_key: Option<Vec<u8>>,
    /// The time for one request with its retries.
    pub timeout_seconds: Option<u64>,
    /// The simultaneous requests of one instance.
    pub concurrency: Option<usize>,
}

/// A model or a function, without its credentials.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegisteredService {
    /// The name that SQL uses.
    pub name: String,
    /// A model's protocol, or `lambda`.
    pub protocol: String,
    /// Its server.
    pub url: Option<String>,
    /// The name that the server knows, if that was given, or a local model's repository.
    pub remote_name: Option<String>,
    /// Its region, if it has one.
    pub region: Option<String>,
    /// What authenticates its requests.
    pub credentials: CredentialKind,
    /// The time for one request with its retries. A local model has none.
    pub timeout_seconds: Option<u64>,
    /// The simultaneous requests of one instance, unless the model is local.
    pub concurrency: Option<usize>,
}

/// A bucket, without its credentials.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegisteredBucket {
    /// `s3://BUCKET`, optionally with a prefix.
    pub url: String,
    /// Its server.
    pub endpoint: String,
    /// Its region, if it has one.
    pub region: Option<String>,
    /// What authenticates its requests.
    pub credentials: CredentialKind,
    /// Whether SQL may export to it.
    pub is_writable: bool,
}

/// The kind of a registration's credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CredentialKind {
    /// It has none.
    None,
    /// A stored bearer token.
    ApiKey,
    /// A stored AWS access key.
    AccessKey,
    /// A credentials file that another program keeps current.
    File,
    /// The role of an EC2 instance.
    Instance,
    /// The role of an ECS task or an EKS pod.
    Container,
    /// A role that is assumed with an OpenID Connect token.
    WebIdentity,
}
