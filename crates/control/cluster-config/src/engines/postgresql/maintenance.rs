//! Maintenance requests to a PostgreSQL instance.

use anyhow::Result;
use compute_postgresql::config::InstanceConfig;
use compute_postgresql::maintenance::{self, PendingRestart, account, trial_start};
use compute_postgresql::settings_check::SettingsError;
use control_api::error;
use control_api::instances::SetMasterUser;
use postgres_protocol::password::scram_sha_256;

use crate::engines::Maintenance;

pub(super) struct Instance {
    pub(super) config: InstanceConfig,
    pub(super) pending: PendingRestart,
}

impl Maintenance for Instance {
    fn check_settings(&mut self) -> Result<()> {
        super::settings::check_files(&self.config.directory)?;
        trial_start(&self.config).map_err(|error| match error {
            SettingsError::Refused(why) => error!(InvalidConfiguration,
                "PostgreSQL does not accept these settings:\n{why}"; "correct them, or run `borealis settings restore`"
            )
            .into(),
            error => error.into(),
        })
    }

    fn reload(&mut self) -> Result<()> {
        Ok(maintenance::reload(&self.config)?)
    }

    fn pending_restart(&mut self) -> Result<Vec<String>> {
        Ok(self.pending.names(&self.config)?)
    }

    fn drain(&mut self) -> Result<()> {
        Ok(maintenance::drain(&self.config)?)
    }

    fn set_password(&mut self, password: &str) -> Result<bool> {
        Ok(account::set_password(
            &self.config,
            &scram_sha_256(password.as_bytes()),
        )?)
    }

    fn set_master_user(&mut self, user: &SetMasterUser) -> Result<()> {
        let verifier = scram_sha_256(user.password.as_bytes());
        Ok(account::set_master_user(
            &self.config,
            &user.name,
            &verifier,
            user.database.as_deref(),
        )?)
    }

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(account::restore(&self.config, &scram_sha_256(password.as_bytes()))?)
    }
}
