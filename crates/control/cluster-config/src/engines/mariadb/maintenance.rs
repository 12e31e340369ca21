//! Maintenance requests to a MariaDB instance.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use cluster_records::engine_name::{MariadbMajor, Series};
use compute_innodb::maintenance::{self, Session};
use compute_mariadb::config::Config;
use compute_mariadb::maintenance::{
    LiveSettings, account, has_other_writers, master_user, replicated_session, rotation,
};
use control_api::instances::{MasterPrivileges, RotateMasterPassword, RotationStep, SetMasterUser};
use control_api::require;

use crate::engines::Maintenance;

pub(super) struct Instance {
    major: MariadbMajor,
    folder: PathBuf,
    session: Session,
    settings: LiveSettings,
}

impl Instance {
    pub(super) fn new(config: Config) -> Instance {
        let (major, folder) = (config.server.major, config.folder());
        Instance {
            major,
            folder: folder.clone(),
            session: replicated_session(&folder),
            settings: LiveSettings::new(major, config.directory, folder, config.memory, config.settings),
        }
    }
}

impl Maintenance for Instance {
    fn check_settings(&mut self) -> Result<()> {
        Ok(self.settings.check()?)
    }

    fn reload(&mut self) -> Result<()> {
        Ok(self.settings.reload()?)
    }

    fn pending_restart(&mut self) -> Result<Vec<String>> {
        Ok(self.settings.pending_restart()?)
    }

    fn drain(&mut self) -> Result<()> {
        Ok(maintenance::drain(&Session::of(&self.folder))?)
    }

    fn set_password(&mut self, password: &str) -> Result<bool> {
        Ok(account::set_password(&self.session, password)?)
    }

    fn set_master_user(&mut self, user: &SetMasterUser) -> Result<()> {
        let is_restricted = match user.privileges {
            MasterPrivileges::Restricted => true,
            MasterPrivileges::Unchanged => master_user::is_restricted(&self.session, &user.name)?,
            MasterPrivileges::All => false,
        };
        match is_restricted {
            true => master_user::set_restricted(&self.session, self.major, &user.name, &user.password)?,
            false => master_user::set_superuser(&self.session, &user.name, &user.password)?,
        }
        if let Some(database) = &user.database {
            self.session.create_database(database)?;
        }
        Ok(())
    }

    fn administrator(&mut self) -> Result<&'static str> {
        Ok(maintenance::administrator(&self.session)?)
    }

    fn rotate_password(&mut self, request: &RotateMasterPassword, grace: Duration) -> Result<Option<String>> {
        match request.step {
            RotationStep::Stage => rotation::stage(&self.session, &request.name, &request.password)?,
            RotationStep::Commit => rotation::commit(&self.session, &request.name, &request.password, grace)?,
        }
        // A reader asks the writer for the position itself.
        Ok(Some(String::new()))
    }

    fn has_replayed(&mut self, _: &str) -> Result<bool> {
        Ok(maintenance::catch_up(&self.folder)?)
    }

    fn check_version(&mut self, series: Series) -> Result<()> {
        let major = series.mariadb_major();
        major.programs().check().map_err(super::invalid)?;
        Ok(self.settings.check_with(major)?)
    }

    fn check_upgrade(&mut self) -> Result<()> {
        require!(!has_other_writers(&self.folder)?, InvalidState, "the cluster has several writers";
            "start it with `--writers 1`, upgrade it, and add the others again");
        Ok(())
    }

    /// InnoDB keeps its statistics.
    fn analyze(&mut self) -> Result<Option<Vec<String>>> {
        Ok(Some(Vec::new()))
    }

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(account::restore(&self.session, password)?)
    }
}
