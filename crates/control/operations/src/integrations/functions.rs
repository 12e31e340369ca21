//! Operations on registered Lambda functions.

use anyhow::Result;
use control_api::instances::Named;
use control_api::integrations::{AddFunction, ListFunctions, RegisteredService, RemoveFunction};
use control_api::{Plan, error, require};
use model_gateway::FunctionName;

use super::{registry, services};
use crate::context::{Change, Context, Query};

const LAMBDA: &str = "lambda";

impl Query for ListFunctions {
    fn run(self, context: &Context<'_>) -> Result<Vec<RegisteredService>> {
        let functions = registry::load(context)?.functions;
        Ok(functions
            .iter()
            .map(|(name, service)| services::shown(name, LAMBDA, service))
            .collect())
    }
}

impl Change for AddFunction {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let url = add(context, self)?.url.unwrap_or_default();
        Ok(Plan::new(format!("register the function {} at {url}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<RegisteredService> {
        add(context, &self)
    }
}

impl Change for RemoveFunction {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        remove(context, &self.name)
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        remove(context, &self.name).map(|_| Named { name: self.name })
    }
}

fn add(context: &Context<'_>, request: &AddFunction) -> Result<RegisteredService> {
    let (name, mut options) = (&request.name, request.service.clone());
    require!(FunctionName::parse(name).is_ok_and(|parsed| parsed.name == name) && name.contains(char::is_alphanumeric),
        InvalidArgument, "the function's name is invalid"; "use letters, digits, `-` and `_`, and pass an ARN with --remote-name");
    let remote = FunctionName::parse(request.service.remote_name.as_ref().unwrap_or(name)).map_err(|_| {
        error!(
            InvalidArgument,
            "--remote-name is neither a function's name nor its ARN"
        )
    })?;
    if let Some(region) = remote.region {
        require!(*options.access.region.get_or_insert_with(|| region.to_owned()) == region, InvalidArgument,
            "--region differs from the region of the ARN"; "omit --region");
    }
    let service = services::resolve(context, &options, Some(LAMBDA))?;
    registry::change(context, |registry| {
        let exists = registry.functions.insert(name.clone(), service.clone()).is_some();
        registry::check_replacement("function", name, exists, request.replace)
    })?;
    Ok(services::shown(name, LAMBDA, &service))
}

fn remove(context: &Context<'_>, name: &str) -> Result<Plan> {
    registry::remove(context, "function", name, |registry| {
        registry.functions.remove(name).is_some()
    })
}
