//! Switches SQL auditing on or off, through the managed parameters of the engine's audit extension.

use anyhow::{Context as _, Result};
use cluster_config::{engines, parameters};
use cluster_records::layout::Cluster;
use control_api::Plan;
use control_api::audit::{SetSqlAudit, SqlAudit};
use control_api::engine::EngineName;
use control_api::instances::RestartDaemons;
use control_api::parameters::ChangeParameters;

use crate::context::{Change, Context};

/// The settings with which PostgreSQL and MariaDB load the extension.
const LOADING_SETTINGS: [&str; 2] = ["shared_preload_libraries", "plugin_load_add"];

impl Change for SetSqlAudit {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        parameters(self, context)?.plan(context)?;
        let plan = Plan::new(format!(
            "change which statements {} records in the audit log",
            context.layout()?.name()
        ));
        Ok(plan.with_consequence(match self.classes.is_empty() {
            true => "Statements are no longer recorded.",
            false => "The instances restart if they have not loaded the audit extension yet.",
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<SqlAudit> {
        let change = parameters(&self, context)?;
        let (parameters, mut restarted) = (change.set.clone(), Vec::new());
        let mut pending = change.apply(context)?.pending_restart.into_values().flatten();
        if !self.classes.is_empty() && pending.any(|name| LOADING_SETTINGS.contains(&name.as_str())) {
            let restart = RestartDaemons { name: None }.apply(context);
            restarted = restart
                .context("the change is stored, and `borealis restart` applies it")?
                .restarted;
        }
        Ok(SqlAudit { parameters, restarted })
    }
}

fn parameters(request: &SetSqlAudit, context: &Context<'_>) -> Result<ChangeParameters> {
    let layout = context.layout()?;
    let series = Cluster::load(&layout)?.series();
    let engine = series.engine();
    let mut set = engines::parameter_rules(&layout, series)?.audit_parameters(&layout, &request.classes)?;
    // Any parameter of MariaDB's plugin would load it, even one that switches it off.
    if request.classes.is_empty() && engine == EngineName::Mariadb {
        let managed = parameters::read(&layout, engine, None)?.parameters;
        set.retain(|name, _| managed.contains_key(name));
    }
    Ok(ChangeParameters {
        instance: None,
        set,
        reset: Vec::new(),
    })
}
