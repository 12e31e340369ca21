//! Resets the administrator's password.

use anyhow::Result;
use cluster_config::agent_protocol::{self, AgentRequest};
use cluster_config::layout::Cluster;
use cluster_config::{daemon, probe, setup, validation};
use compute::status::InstanceState;
use control_api::hosts::ConnectionString;
use control_api::instances::{NewPassword, PASSWORD_BYTES_MAX, ResetPassword};
use control_api::{Plan, require};

use crate::context::{Change, Context};
use crate::propagation;

impl Change for ResetPassword {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let cluster = Cluster::load(&layout)?;
        let which = match &self.password {
            NewPassword::Random => "a new random",
            NewPassword::Stored => "the stored",
            NewPassword::Given(password) => check(password).map(|()| "the given")?,
        };
        daemon::list(&layout)?;
        let status = probe::instance_status_blocking(&layout, &validation::writer(&cluster)?.name);
        require!(status.is_ok_and(|status| status.state == InstanceState::Available),
            Unavailable, "the writer is not available"; "`borealis status` shows why");
        Ok(Plan::new(format!("give the administrator's account {which} password")))
    }

    fn apply(self, context: &Context<'_>) -> Result<ConnectionString> {
        let layout = context.layout()?;
        let port = Cluster::load(&layout)?.port;
        propagation::synchronize(&layout)?;
        let password = match self.password {
            NewPassword::Random => setup::random_password()?,
            NewPassword::Stored => layout.password()?,
            NewPassword::Given(password) => check(&password).map(|()| password)?,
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

fn check(password: &str) -> Result<()> {
    let is_valid = (1..=PASSWORD_BYTES_MAX).contains(&password.len())
        && !password.contains(char::is_control)
        && password == password.trim();
    require!(is_valid, InvalidArgument, "the password is invalid";
        "give one line of 1 to {PASSWORD_BYTES_MAX} bytes, without control characters or surrounding whitespace");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_taken_exactly_or_refused() {
        check("it's @ \\ö").unwrap();
        check(&"a".repeat(PASSWORD_BYTES_MAX)).unwrap();
        for password in ["", "\n", " a", "a ", "a\nb", "a\0", &"a".repeat(PASSWORD_BYTES_MAX + 1)] {
            assert!(check(password).is_err(), "{password:?}");
        }
    }
}
