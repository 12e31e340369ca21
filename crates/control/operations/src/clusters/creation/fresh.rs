//! `cluster create`: a cluster that is empty, or that imports a stock PostgreSQL.

use anyhow::Result;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::setup::{additional, writers};
use cluster_config::{first_settings, installed};
use cluster_records::engine_name::{EngineFacts, Series};
use cluster_records::layout::Layout;
use compute::config::READERS_MAX;
use control_api::clusters::{CreateCluster, CreatedCluster};
use control_api::{Plan, fail, require};

use super::{Content, Creation, Source};
use crate::context::{Change, Context, block_on};
use crate::transfer::import::{self, Import};

impl Change for CreateCluster {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (creation, source) = prepare(context, self)?;
        let series = Series::new(creation.engine, creation.major);
        Ok(match source {
            Some(_) => creation.plan(),
            None => Plan::new(format!("create the empty {series} cluster {}", self.options.name)),
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<CreatedCluster> {
        let (creation, source) = prepare(context, &self)?;
        block_on(creation.submit(context, source))
    }
}

fn prepare(context: &Context<'_>, request: &CreateCluster) -> Result<(Creation, Option<Source>)> {
    let (options, usual) = (&request.options, AgentConfig::load(context.home)?.mysql_server);
    let engine = request.engine.meant_with(request.engine_version, usual);
    additional::check(context.home, &options.name, options.port)?;
    let readers_count = request.readers_count.unwrap_or(engine.facts().default_readers_count);
    require!(
        readers_count <= READERS_MAX,
        LimitExceeded,
        "a cluster has at most {READERS_MAX} readers"
    );
    require!(request.import.is_none() || (request.locale.is_none() && request.defaults.is_none()), InvalidArgument,
        "an import keeps the locale and the settings of its source"; "leave out --locale");
    let find = |source| {
        Import::find(
            context,
            (source, request.import_hba.as_deref()),
            engine,
            request.engine_version,
        )
    };
    let import = request.import.as_ref().map(find).transpose()?;
    let version = request
        .engine_version
        .or(import.as_ref().map(|import| import.series().version()));
    let series = installed::choose(context.home, engine, version)?;
    let (origin, content) = match &import {
        Some(import) => (import.origin(), Content::Import { readers_count }),
        None => ("an empty cluster".to_owned(), Content::Empty { readers_count }),
    };
    let writers_count = request.writers_count;
    writers::check_count(engine, writers_count.unwrap_or(1), request.readers_count)?;
    let creation = Creation {
        writers_count,
        has_backup: !request.without_backup,
        initdb_arguments: first_settings::initdb_arguments(engine, request.locale.as_deref(), request.defaults)?,
        settings: first_settings::settings(engine, request.defaults),
        ..Creation::new(context, options, series, true, origin, content)?
    };
    creation.check_backup(context, None)?;
    Ok((creation, import.map(|import| Source::Import(import.into()))))
}

/// Only the submitter knows the source, so a job that another process resumes fails, and is rolled back.
pub(super) async fn import(context: &Context<'_>, layout: &Layout, source: &mut Option<Source>) -> Result<()> {
    match source {
        Some(Source::Import(import)) => *source = Some(Source::Imported(import.run(context, layout).await?)),
        Some(Source::Imported(_)) => {}
        _ => {
            import::remove_scratch(layout)?;
            fail!(Cancelled, "the command that ran the import has ended"; "repeat the import");
        }
    }
    Ok(())
}
