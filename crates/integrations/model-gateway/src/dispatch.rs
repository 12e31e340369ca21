//! Looks up what a request names, and passes it to the module of its protocol.

use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use local_models::Models;
use service_messages::config::BATCH_ROWS_MAX;
use service_messages::{Class, Failure, Request, Rows};

use crate::call::Call;
use crate::config::{Config, NAME_BYTES_MAX};
use crate::endpoint::Endpoint;
use crate::lambda::{self, FunctionName};
use crate::peer::Peer;
use crate::registry::{Protocol, Registry, SENTIMENT_MODEL, Service};
use crate::report::{self, CallKind, CallReport};
use crate::{bedrock, comprehend, local, openai, s3, sagemaker};

/// What all calls share.
pub(crate) struct Dispatcher {
    registry_file: PathBuf,
    latest: Mutex<Arc<Snapshot>>,
    local: Models,
}

/// One version of the registry, with the connections that were opened for it.
#[derive(Default)]
struct Snapshot {
    content: Option<Vec<u8>>,
    registry: Registry,
    endpoints: Mutex<BTreeMap<(&'static str, String), Arc<Endpoint>>>,
}

impl Dispatcher {
    pub(crate) fn new(config: &Config) -> Dispatcher {
        Dispatcher {
            registry_file: config.registry_file.clone(),
            latest: Mutex::default(),
            local: Models::new(config.models_folder.clone()),
        }
    }

    /// Serves a request, and sends its reply.
    pub(crate) fn answer(&self, mut peer: Peer, request: Request) -> CallReport {
        let (began, call, (kind, rows_count)) = (Instant::now(), Call::new(peer.clone()), describe(&request));
        let served = match rows_count {
            0..=BATCH_ROWS_MAX => self.serve(&call, &mut peer, request),
            _ => Err(Failure::new(
                Class::TooLarge,
                format!("a batch has at most {BATCH_ROWS_MAX} rows"),
            )),
        };
        let failure = served.inspect_err(|failure| peer.refuse(failure)).unwrap_or_else(Some);
        CallReport {
            kind,
            rows_count: rows_count as u64,
            requests_count: call.requests_count.into_inner(),
            retries_count: call.retries_count.into_inner(),
            duration: began.elapsed(),
            failure: failure.as_ref().map(report::for_log),
        }
    }

    /// Returns the failure of the first row that has one. An error has not been sent yet.
    fn serve(&self, call: &Call, peer: &mut Peer, request: Request) -> Result<Option<Failure>, Failure> {
        let snapshot = self.snapshot().map_err(|error| {
            Failure::new(
                Class::Unavailable,
                format!("the cluster's registrations cannot be read: {error}"),
            )
            .hint("Run `borealis model list` on the instance's host.")
        })?;
        let rows: Rows<Vec<u8>> = match request {
            Request::Sentiment(rows) => match snapshot.protocol(SENTIMENT_MODEL)? {
                Protocol::Comprehend => comprehend::detect(call, &*snapshot.model(SENTIMENT_MODEL)?, rows),
                Protocol::LocalSentiment => local::detect(call, &self.local, &rows)?,
                _ => return Err(mismatch(SENTIMENT_MODEL, "detect_sentiment", "comprehend")),
            },
            Request::SageMaker { endpoint, rows } => match snapshot.protocol(&endpoint)? {
                Protocol::SageMaker => sagemaker::invoke(call, &*snapshot.model(&endpoint)?, rows),
                _ => return Err(mismatch(&endpoint, "invoke_endpoint", "sagemaker")),
            },
            Request::Bedrock { model, rows } => match snapshot.protocol(&model)? {
                Protocol::Bedrock => bedrock::invoke(call, &*snapshot.model(&model)?, rows),
                Protocol::OpenAi => openai::invoke(call, &*snapshot.model(&model)?, rows),
                Protocol::LocalEmbeddings => local::invoke(call, &self.local, &rows)?,
                _ => return Err(mismatch(&model, "invoke_model", "bedrock or openai")),
            },
            Request::Embeddings { model, rows } => match snapshot.protocol(&model)? {
                Protocol::Bedrock => bedrock::embed(call, &*snapshot.model(&model)?, rows),
                Protocol::OpenAi => openai::embed(call, &*snapshot.model(&model)?, &rows),
                Protocol::LocalEmbeddings => local::embed(call, &self.local, &rows)?,
                _ => return Err(mismatch(&model, "invoke_model_get_embeddings", "bedrock or openai")),
            },
            Request::S3(request) => return s3::serve(peer, &snapshot.registry.buckets, &request).map(|()| None),
            Request::Lambda(invocation) => {
                let endpoint = snapshot.function(FunctionName::parse(&invocation.function)?.name)?;
                return peer.send(&lambda::invoke(call, &endpoint, &invocation)?).map(|()| None);
            }
        };
        peer.send_rows(&rows)?;
        Ok(rows.into_iter().find_map(Result::err))
    }

    /// The file is read for each call, so that a removal takes effect at once.
    fn snapshot(&self) -> io::Result<Arc<Snapshot>> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let content = Registry::read(&self.registry_file)?;
        if content != latest.content {
            *latest = Arc::new(Snapshot {
                registry: Registry::parse(content.as_deref())?,
                content,
                endpoints: Mutex::default(),
            });
        }
        Ok(latest.clone())
    }
}

impl Snapshot {
    fn protocol(&self, name: &str) -> Result<Protocol, Failure> {
        let model = self.registry.models.get(name);
        Ok(model.ok_or_else(|| unregistered("model", name))?.protocol)
    }

    fn model(&self, name: &str) -> Result<Arc<Endpoint>, Failure> {
        self.endpoint(
            "model",
            name,
            self.registry.models.get(name).and_then(|model| model.service.as_ref()),
        )
    }

    fn function(&self, name: &str) -> Result<Arc<Endpoint>, Failure> {
        self.endpoint("function", name, self.registry.functions.get(name))
    }

    fn endpoint(&self, noun: &'static str, name: &str, service: Option<&Service>) -> Result<Arc<Endpoint>, Failure> {
        let service = service.ok_or_else(|| unregistered(noun, name))?;
        let mut endpoints = self.endpoints.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(match endpoints.entry((noun, name.to_owned())) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(Arc::new(Endpoint::new(noun, name, service)?)).clone(),
        })
    }
}

/// The kind of a request, and the rows of its batch.
fn describe(request: &Request) -> (CallKind, usize) {
    match request {
        Request::Sentiment(rows) => (CallKind::Model, rows.len()),
        Request::SageMaker { rows, .. } => (CallKind::Model, rows.len()),
        Request::Bedrock { rows, .. } => (CallKind::Model, rows.len()),
        Request::Embeddings { rows, .. } => (CallKind::Model, rows.len()),
        Request::Lambda(_) => (CallKind::Lambda, 0),
        Request::S3(_) => (CallKind::S3, 0),
    }
}

fn unregistered(noun: &str, name: &str) -> Failure {
    let failure = Failure::new(
        Class::NotFound,
        format!("{noun} \"{name:.NAME_BYTES_MAX$}\" is not registered for this cluster"),
    );
    failure.hint(match (noun, name) {
        ("model", SENTIMENT_MODEL) => {
            "Run `borealis model pull sentiment`, or `borealis model add sentiment --protocol comprehend`."
        }
        ("model", _) => "Register it with `borealis model add`, or install a local model with `borealis model pull`.",
        _ => "Register it with `borealis function add`.",
    })
}

fn mismatch(name: &str, function: &str, protocols: &str) -> Failure {
    Failure::new(
        Class::Unsupported,
        format!("the protocol of model {name:?} does not serve {function}"),
    )
    .hint(format!("Use a model that is registered with --protocol {protocols}."))
}
