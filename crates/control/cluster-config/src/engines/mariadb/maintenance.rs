//! Maintenance requests to a MariaDB instance.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use compute_mariadb::maintenance::{self, LiveSettings, Session, account, master_user, rotation};
use compute_postgresql::config::InstanceConfig;
use control_api::instances::{MasterPrivileges, RotateMasterPassword, RotationStep, SetMasterUser};

use crate::engines::Maintenance;

pub(super) struct Instance {
    folder: PathBuf,
    session: Session,
    settings: LiveSettings,
}

impl Instance {
    pub(super) fn new(config: &InstanceConfig) -> Instance {
        let folder = config.instance_directory();
        Instance {
            folder: folder.clone(),
            session: Session::replicated(&folder),
            settings: LiveSettings::new(
                config.directory.clone(),
                folder,
                super::parameters::memory(config),
                super::parameters::source(config),
            ),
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
        let set = match user.privileges {
            MasterPrivileges::Restricted => master_user::set_restricted,
            MasterPrivileges::Unchanged if master_user::is_restricted(&self.session, &user.name)? => {
                master_user::set_restricted
            }
            MasterPrivileges::All | MasterPrivileges::Unchanged => master_user::set_superuser,
        };
        set(&self.session, &user.name, &user.password)?;
        if let Some(database) = &user.database {
            master_user::create_database(&self.session, database)?;
        }
        Ok(())
    }

    fn administrator(&mut self) -> Result<&'static str> {
        Ok(account::administrator(&self.session)?)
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

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(account::restore(&self.session, password)?)
    }
}
