//! Connects the command line to the control plane and to the daemons.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Result;
use clap::ValueEnum;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::engines::Libraries;
use cluster_records::layout::{FIRST_NAME, Layout};
use command_line::Backend;
use control_api::hosts::LogFormat;
use control_api::{Service, error};
use daemon_clients::daemon::Kind;
use operations::Operations;

/// Runs everything in this process.
pub(crate) struct Local {
    pub(crate) libraries: Libraries,
}

impl Backend for Local {
    fn service(&self, directory: &Path) -> Box<dyn Service> {
        Box::new(Operations::new(directory.to_owned(), self.libraries))
    }

    fn run_agent(&self, directory: &Path) -> Result<ExitCode> {
        let home = Layout::new(directory.to_owned());
        select_log_format(&home);
        operations::upgrade::install_libraries(&home, self.libraries)?;
        agent::run(&home)
    }

    fn run_daemon(&self, directory: &Path, cluster: Option<&str>, kind: &str, name: &str) -> Result<ExitCode> {
        let home = Layout::new(directory.to_owned());
        select_log_format(&home);
        let layout = home.named(cluster.unwrap_or(FIRST_NAME))?;
        if kind == daemons::models::ROLE {
            return daemons::models::run_gateway(&layout).map(|()| ExitCode::SUCCESS);
        }
        let kind =
            Kind::from_str(kind, false).map_err(|_| error!(InvalidArgument, "{kind:?} is not a kind of daemon"))?;
        let operations = Box::new(Operations::new(directory.to_owned(), self.libraries));
        Ok(daemons::run(
            &layout,
            kind,
            name,
            api_server::daemon(home, operations),
            cluster_config::engines::postgresql_ids()
                .map(|id| Arc::new(pg_scan::HeapScanner(id)) as _)
                .collect(),
        ))
    }
}

/// A mistake in the settings file must not keep a daemon from starting.
fn select_log_format(home: &Layout) {
    match AgentConfig::load(home).map(|settings| settings.log_format) {
        Ok(LogFormat::Text) => telemetry::set_format(telemetry::LogFormat::Text),
        Ok(LogFormat::Json) => telemetry::set_format(telemetry::LogFormat::Json),
        Err(error) => eprintln!("warning: the log has the default format: {error:#}"),
    }
}
