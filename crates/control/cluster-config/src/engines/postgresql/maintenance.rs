//! Maintenance requests to a PostgreSQL instance.

use std::time::Duration;

use anyhow::Result;
use cluster_records::engine_name::Series;
use compute_postgresql::config::InstanceConfig;
use compute_postgresql::maintenance::{self, PendingRestart, account, master_user, rotation, trial_start};
use compute_postgresql::settings_check::SettingsError;
use compute_postgresql::upgrade;
use control_api::error;
use control_api::instances::{MasterPrivileges, RotateMasterPassword, RotationStep, SetMasterUser};
use postgres_protocol::password::scram_sha_256;

use crate::engines::Maintenance;

pub(super) struct Instance {
    pub(super) config: InstanceConfig,
    pub(super) pending: PendingRestart,
    pub(super) analysis: maintenance::statistics::Analysis,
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
        let set = match user.privileges {
            MasterPrivileges::Restricted => master_user::set_restricted,
            MasterPrivileges::Unchanged if master_user::is_restricted(&self.config, &user.name)? => {
                master_user::set_restricted
            }
            MasterPrivileges::All | MasterPrivileges::Unchanged => master_user::set_superuser,
        };
        set(&self.config, &user.name, &scram_sha_256(user.password.as_bytes()))?;
        if let Some(database) = &user.database {
            master_user::create_database(&self.config, database, &user.name)?;
        }
        Ok(())
    }

    fn administrator(&mut self) -> Result<&'static str> {
        Ok(account::administrator(&self.config)?)
    }

    fn rotate_password(&mut self, request: &RotateMasterPassword, grace: Duration) -> Result<Option<String>> {
        Ok(Some(match request.step {
            RotationStep::Stage => rotation::stage(&self.config, &request.name, &request.password)?,
            RotationStep::Commit => rotation::commit(&self.config, &request.name, &request.password, grace)?,
        }))
    }

    fn has_replayed(&mut self, lsn: &str) -> Result<bool> {
        Ok(rotation::has_replayed(&self.config, lsn)?)
    }

    fn check_version(&mut self, series: Series) -> Result<()> {
        Ok(upgrade::check_settings(&self.config, series.postgresql_major()).map(drop)?)
    }

    fn check_upgrade(&mut self) -> Result<()> {
        Ok(upgrade::check_server(&self.config)?)
    }

    fn analyze(&mut self) -> Result<Option<Vec<String>>> {
        Ok(self.analysis.poll(&self.config)?)
    }

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(account::restore(&self.config, &scram_sha_256(password.as_bytes()))?)
    }
}
