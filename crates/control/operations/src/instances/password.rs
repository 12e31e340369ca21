//! Sets the passwords of the administrator and of master users.

use anyhow::Result;
use cluster_config::agent_protocol::{self, AgentRequest};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::{daemon, maintenance, probe, setup, validation};
use compute::status::InstanceState;
use control_api::hosts::ConnectionString;
use control_api::instances::{Named, NewPassword, ResetPassword, SetMasterUser, check_password};
use control_api::{Plan, require};

use crate::context::{Change, Context, block_on};
use crate::propagation;

impl Change for ResetPassword {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let which = match &self.password {
            NewPassword::Random => "a new random",
            NewPassword::Stored => "the stored",
            NewPassword::Given(password) => check_password(password).map(|()| "the given")?,
        };
        available_writer(&layout, &cluster)?;
        Ok(Plan::new(format!("give the administrator's account {which} password")))
    }

    fn apply(self, context: &Context<'_>) -> Result<ConnectionString> {
        let layout = context.layout()?;
        let port = Cluster::load(&layout)?.port;
        propagation::synchronize(&layout)?;
        let password = match self.password {
            NewPassword::Random => setup::random_password()?,
            NewPassword::Stored => layout.password()?,
            NewPassword::Given(password) => check_password(&password).map(|()| password)?,
        };
        agent_protocol::ask::<()>(&layout, AgentRequest::PasswordReset { password })?;
        propagation::distribute(context, &layout)?;
        Ok(ConnectionString {
            endpoint: "cluster".to_owned(),
            url: layout.url(port)?,
            port,
            password: layout.password()?,
        })
    }
}

impl Change for SetMasterUser {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        self.check(cluster.engine)?;
        available_writer(&layout, &cluster)?;
        let database = self
            .database
            .as_ref()
            .map(|name| format!(", and create the database {name} if it is missing"));
        Ok(Plan::new(format!(
            "give {} all privileges and the given password{}",
            self.name,
            database.unwrap_or_default()
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        self.check(cluster.engine)?;
        let (writer, name) = (available_writer(&layout, &cluster)?, self.name.clone());
        // The stored password must follow, or `borealis sql` could no longer log in.
        if name == cluster.engine.administrator() {
            let password = NewPassword::Given(self.password.clone());
            ResetPassword { password }.apply(context)?;
        }
        block_on(maintenance::ask::<()>(
            &layout,
            writer,
            maintenance::Request::SetMasterUser(self),
        ))?;
        Ok(Named { name })
    }
}

fn available_writer<'a>(layout: &Layout, cluster: &'a Cluster) -> Result<&'a str> {
    daemon::list(layout)?;
    let writer = &validation::writer(cluster)?.name;
    let status = probe::instance_status_blocking(layout, writer);
    require!(status.is_ok_and(|status| status.state == InstanceState::Available),
        Unavailable, "the writer is not available"; "`borealis status` shows why");
    Ok(writer)
}
