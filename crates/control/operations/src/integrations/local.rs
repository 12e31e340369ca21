//! Installs a local model on this host, and registers it for a cluster.

use std::io::ErrorKind;

use anyhow::Result;
use cluster_records::hosts::Hosts;
use control_api::integrations::{PullModel, PulledModel};
use control_api::membership::HostRole;
use control_api::{ErrorCode, Plan, fail, require};
use local_models::{Error, Kind, Source};
use model_gateway::registry::{Model, Protocol, Registry, SENTIMENT_MODEL};

use super::{registry, services};
use crate::context::{Change, Context};

impl Change for PullModel {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let repository = register(self, &mut registry::load(context)?)?.repository();
        Ok(Plan::new(format!(
            "install {repository} on this host, and register it as the model {}",
            name(self)
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<PulledModel> {
        // A request that cannot be registered fails before the download.
        let kind = register(&self, &mut registry::load(context)?)?;
        let source = match self.from.clone() {
            Some(folder) => Source::Folder(folder),
            None => Source::Hub(std::env::var("HF_ENDPOINT").ok().filter(|url| !url.is_empty())),
        };
        let progress = |label: &str, done_bytes, total_bytes| context.progress(label, done_bytes, total_bytes);
        let folder = context.home.models_folder();
        local_models::pull(kind, &folder, &source, self.runtime.as_deref(), &progress).map_err(explained)?;
        registry::change(context, |registry| register(&self, registry).map(drop))?;

        let hosts = Hosts::load(context.home)?;
        let others = hosts
            .iter()
            .flat_map(Hosts::others)
            .filter(|(_, host)| host.roles.contains(&HostRole::Compute));
        Ok(PulledModel {
            name: name(&self).to_owned(),
            repository: kind.repository().to_owned(),
            other_hosts: others.map(|(name, _)| name.clone()).collect(),
        })
    }
}

/// Warns about each registered model whose files this host lacks.
pub(super) fn warn_if_missing(context: &Context<'_>, registry: &Registry) {
    for kind in registry.models.values().filter_map(|model| model.protocol.local_kind()) {
        if !kind.is_installed(&context.home.models_folder()) {
            context.warn(format!(
                "this host lacks the files of a local model; run `borealis model pull {kind}`"
            ));
        }
    }
}

fn name(request: &PullModel) -> &str {
    request.name.as_ref().unwrap_or(&request.model)
}

fn register(request: &PullModel, registry: &mut Registry) -> Result<Kind> {
    let (kind, protocol) = match request.model.as_str() {
        "embeddings" => (Kind::Embeddings, Protocol::LocalEmbeddings),
        "sentiment" => (Kind::Sentiment, Protocol::LocalSentiment),
        other => fail!(InvalidArgument, "{other:?} is not a local model";
            "pull embeddings or sentiment, or run another model in a server and use `borealis model add`"),
    };
    let name = name(request);
    services::check_name("the model's name", name)?;
    require!(kind != Kind::Sentiment || name == SENTIMENT_MODEL, InvalidArgument,
        "detect_sentiment uses only the model named {SENTIMENT_MODEL}"; "omit --name");
    let previous = registry.models.insert(
        name.to_owned(),
        Model {
            protocol,
            service: None,
        },
    );
    let is_other = previous.is_some_and(|previous| previous.protocol != protocol);
    registry::check_replacement("model", name, is_other, request.replace).map(|()| kind)
}

fn explained(error: Error) -> control_api::Error {
    let code = match &error {
        Error::Busy => ErrorCode::Busy,
        Error::Download(..) => ErrorCode::Unavailable,
        Error::Checksum(..) => ErrorCode::Corruption,
        Error::Read(_, why) | Error::Write(_, why) if why.kind() == ErrorKind::PermissionDenied => {
            ErrorCode::PermissionDenied
        }
        Error::Read(..) | Error::Runtime(_) => ErrorCode::InvalidArgument,
        _ => ErrorCode::Internal,
    };
    let mut explained = control_api::Error::new(code, error.to_string());
    explained.hint = Some(error.hint());
    explained
}
