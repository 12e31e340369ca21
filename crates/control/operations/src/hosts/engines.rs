//! Lists and installs database servers.

use std::path::PathBuf;

use anyhow::Result;
use cluster_config::installed::{self, Installed, packages};
use cluster_records::engine_name::Series;
use control_api::hosts::{InstallEngine, ListEngines, ListedEngine};
use control_api::{Error, Plan, require};

use crate::context::{Change, Context, Query};

impl Query for ListEngines {
    fn run(self, context: &Context<'_>) -> Result<Vec<ListedEngine>> {
        let installed = Installed::for_start(context.home, context.libraries)?;
        Ok(Series::all()
            .map(|series| listed(series, installed.server(series)))
            .collect())
    }
}

impl Change for InstallEngine {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let series = installable(self, context)?;
        let prefix = packages::prefix(series);
        Ok(Plan::new(match packages::is_complete(&prefix) {
            true => format!("keep {series} in {}", prefix.display()),
            false => format!(
                "install {series} in {} with {}",
                prefix.display(),
                packages::manager()?.display()
            ),
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<ListedEngine> {
        let series = installable(&self, context)?;
        let prefix = packages::prefix(series);
        if !packages::is_complete(&prefix) {
            context.step(format!("installing {series} from conda-forge in {}", prefix.display()));
            packages::install(series, |line| context.step(format!("  {line}")))?;
        }
        let (server, release) = Installed::for_start(context.home, context.libraries)?.server(series)?;
        if !server.starts_with(&prefix) {
            context.note(format!(
                "{} takes precedence over the server in {}",
                server.display(),
                prefix.display()
            ));
        }
        Ok(listed(series, Ok((server, release))))
    }
}

/// The series of a request, if conda-forge has it and this build of Borealis can run it.
fn installable(request: &InstallEngine, context: &Context<'_>) -> Result<Series> {
    let newest = Series::all().rfind(|series| series.engine() == request.engine);
    let series = match request.engine_version {
        Some(version) => installed::series_of(request.engine, version)?,
        None => newest.expect("each engine has a series"),
    };
    require!(request.engine_version.is_none_or(|version| version == series.version()), InvalidArgument,
        "a minor release cannot be chosen"; "name the version {}", series.version());
    packages::names(series)?;
    Installed::for_start(context.home, context.libraries)?.require_library(series)?;
    Ok(series)
}

fn listed(series: Series, found: Result<(PathBuf, String)>) -> ListedEngine {
    let (found, problem) = match found {
        Ok(found) => (Some(found), None),
        Err(error) => (None, Some(Error::from(error).message)),
    };
    let (server, release) = found.unzip();
    ListedEngine {
        engine: series.engine(),
        engine_version: series.version(),
        release,
        server,
        problem,
    }
}
