//! Operations on registered models.

use anyhow::Result;
use control_api::instances::Named;
use control_api::integrations::{AddModel, ListModels, RegisteredService, RemoveModel};
use control_api::{Plan, error, require, word};
use model_gateway::registry::{Model, Protocol, SENTIMENT_MODEL};

use super::{registry, services};
use crate::context::{Change, Context, Query};

impl Query for ListModels {
    fn run(self, context: &Context<'_>) -> Result<Vec<RegisteredService>> {
        Ok(registry::load(context)?
            .models
            .iter()
            .map(|(name, model)| shown(name, model))
            .collect())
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
    if protocol == Protocol::Comprehend {
        require!(name == SENTIMENT_MODEL, InvalidArgument, "detect_sentiment uses only the model named {SENTIMENT_MODEL}";
            "register Comprehend under that name");
        require!(request.service.remote_name.is_none(), InvalidArgument, "--remote-name does not apply to Comprehend"; "omit it");
    }
    let service = services::resolve(context, &request.service, protocol.amazon_prefix())?;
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
    services::shown(name, &word(&model.protocol), &model.service)
}
