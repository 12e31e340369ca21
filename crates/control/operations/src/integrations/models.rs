//! Operations on registered models.

use anyhow::Result;
use control_api::instances::Named;
use control_api::integrations::{AddModel, CredentialKind, ListModels, RegisteredService, RemoveModel};
use control_api::{Plan, error, require, word};
use model_gateway::registry::{Model, Protocol, SENTIMENT_MODEL};

use super::{local, registry, services};
use crate::context::{Change, Context, Query};

impl Query for ListModels {
    fn run(self, context: &Context<'_>) -> Result<Vec<RegisteredService>> {
        let registry = registry::load(context)?;
        local::warn_if_missing(context, &registry);
        Ok(registry.models.iter().map(|(name, model)| shown(name, model)).collect())
    }
}

impl Change for AddModel {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let url = add(context, self)?.url.unwrap_or_default();
        Ok(Plan::new(format!("register the model {} at {url}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<RegisteredService> {
        add(context, &self)
    }
}

impl Change for RemoveModel {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        remove(context, &self.name)
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        remove(context, &self.name).map(|_| Named { name: self.name })
    }
}

fn add(context: &Context<'_>, request: &AddModel) -> Result<RegisteredService> {
    let name = &request.name;
    services::check_name("the model's name", name)?;
    let protocol: Protocol = serde_json::from_value(request.protocol.to_lowercase().into())
        .map_err(|_| error!(InvalidArgument, "{:?} is not a protocol", request.protocol; "use sagemaker, bedrock, comprehend or openai"))?;
    require!(protocol.local_kind().is_none(), InvalidArgument, "a local model has no server"; "use `borealis model pull`");
    if protocol == Protocol::Comprehend {
        require!(name == SENTIMENT_MODEL, InvalidArgument, "detect_sentiment uses only the model named {SENTIMENT_MODEL}";
            "register Comprehend under that name");
        require!(request.service.remote_name.is_none(), InvalidArgument, "--remote-name does not apply to Comprehend"; "omit it");
    }
    let service = Some(services::resolve(context, &request.service, protocol.amazon_prefix())?);
    let model = Model { protocol, service };
    registry::change(context, |registry| {
        let exists = registry.models.insert(name.clone(), model.clone()).is_some();
        registry::check_replacement("model", name, exists, request.replace)
    })?;
    Ok(shown(name, &model))
}

fn remove(context: &Context<'_>, name: &str) -> Result<Plan> {
    registry::remove(context, "model", name, |registry| {
        registry.models.remove(name).is_some()
    })
}

fn shown(name: &str, model: &Model) -> RegisteredService {
    let protocol = word(&model.protocol);
    match &model.service {
        Some(service) => services::shown(name, &protocol, service),
        None => RegisteredService {
            name: name.to_owned(),
            protocol,
            url: None,
            remote_name: model.protocol.local_kind().map(|kind| kind.repository().to_owned()),
            region: None,
            credentials: CredentialKind::None,
            timeout_seconds: None,
            concurrency: None,
        },
    }
}
