//! Sets and rotates the passwords of the administrator and of master users.

use anyhow::Result;
use cluster_config::{maintenance, passwords, setup};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{global, validation};
use control_api::hosts::ConnectionString;
use control_api::instances::{
    GetPasswordSchedule, MasterPrivileges, Named, NewPassword, PasswordRotated, PasswordSchedule, ResetPassword,
    RotateMasterPassword, RotatePassword, SetMasterUser, SetPasswordSchedule, check_password,
};
use control_api::time::Time;
use control_api::{Plan, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::{daemon, probe};

use crate::context::{Change, Context, Query, block_on};
use crate::propagation;
use crate::regions::announcement;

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
        distribute(context, &layout)?;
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
        let privileges = match self.privileges {
            MasterPrivileges::All => "all privileges",
            MasterPrivileges::Restricted => "the privileges of Aurora's master user",
            MasterPrivileges::Unchanged => "its original privileges",
        };
        Ok(Plan::new(format!(
            "give {} {privileges} and the given password{}",
            self.name,
            database.unwrap_or_default()
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        self.check(cluster.engine)?;
        let (writer, name) = (available_writer(&layout, &cluster)?, self.name.clone());
        let is_restricted = self.privileges == MasterPrivileges::Restricted;
        propagation::synchronize(&layout)?;
        if is_restricted {
            // An instance of an earlier release would create a superuser. It refuses this request.
            agent_protocol::ask::<()>(&layout, AgentRequest::AdministratorRecord)?;
        } else if name == layout.administrator()? {
            // The stored password must follow, or `borealis sql` could no longer log in.
            let password = NewPassword::Given(self.password.clone());
            ResetPassword { password }.apply(context)?;
        }
        let outcome = block_on(maintenance::ask::<()>(
            &layout,
            writer,
            maintenance::Request::SetMasterUser(self),
        ));
        // Even a request that has failed may have renamed the administrator.
        if is_restricted && name == cluster.engine.administrator() {
            agent_protocol::ask::<()>(&layout, AgentRequest::AdministratorRecord)?;
            distribute(context, &layout)?;
        }
        outcome.map(|()| Named { name })
    }
}

impl Change for RotatePassword {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        passwords::schedule(&layout)?.begin(*self, String::new(), Time::now())?;
        available_writer(&layout, &Cluster::load(&layout)?)?;
        Ok(Plan::new(format!("rotate the password of {}", layout.administrator()?)))
    }

    fn apply(self, context: &Context<'_>) -> Result<PasswordRotated> {
        let layout = context.layout()?;
        agent_protocol::ask::<()>(&layout, AgentRequest::PasswordRotate { request: self })?;
        distribute(context, &layout)?;
        Ok(PasswordRotated {
            url: layout.url(Cluster::load(&layout)?.port)?,
            schedule: GetPasswordSchedule.run(context)?,
        })
    }
}

impl Change for RotateMasterPassword {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        self.check()?;
        available_writer(&layout, &Cluster::load(&layout)?)?;
        Ok(Plan::new(format!("rotate the password of {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Named> {
        self.plan(context)?;
        let name = self.name.clone();
        agent_protocol::ask::<()>(&context.layout()?, AgentRequest::MasterPasswordRotate { request: self })?;
        Ok(Named { name })
    }
}

impl Query for GetPasswordSchedule {
    fn run(self, context: &Context<'_>) -> Result<PasswordSchedule> {
        let layout = context.layout()?;
        Ok(passwords::schedule(&layout)?.describe(layout.administrator()?, Time::now()))
    }
}

impl Change for SetPasswordSchedule {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        passwords::schedule(&layout)?.change(*self, Time::now())?;
        global::refuse_secondary(&layout)?;
        daemon::list(&layout)?;
        Ok(Plan::new(format!(
            "change when the password of {} is rotated",
            layout.administrator()?
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<PasswordSchedule> {
        let layout = context.layout()?;
        agent_protocol::ask::<()>(&layout, AgentRequest::PasswordSchedule { change: self })?;
        distribute(context, &layout)?;
        GetPasswordSchedule.run(context)
    }
}

/// Brings the changed files to the other hosts and regions.
fn distribute(context: &Context<'_>, layout: &Layout) -> Result<()> {
    propagation::distribute(context, layout)?;
    announcement::distribute(context, layout)
}

fn available_writer<'a>(layout: &Layout, cluster: &'a Cluster) -> Result<&'a str> {
    global::refuse_secondary(layout)?;
    daemon::list(layout)?;
    let writer = &validation::writer(cluster)?.name;
    let status = probe::instance_status_blocking(layout, writer);
    require!(status.is_ok_and(|status| status.accepts_clients()),
        Unavailable, "the writer is not available"; "`borealis status` shows why");
    Ok(writer)
}
