//! Maintenance requests to a MariaDB instance.

use anyhow::Result;
use compute_mariadb::maintenance::{self, LiveSettings, Session, account};
use compute_postgresql::config::InstanceConfig;
use control_api::instances::SetMasterUser;

use crate::engines::Maintenance;

pub(super) struct Instance {
    session: Session,
    settings: LiveSettings,
}

impl Instance {
    pub(super) fn new(config: &InstanceConfig) -> Instance {
        let folder = config.instance_directory();
        Instance {
            session: Session::of(&folder),
            settings: LiveSettings::new(
                config.directory.clone(),
                folder,
                config.cluster_key.is_some(),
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
        Ok(maintenance::drain(&self.session)?)
    }

    fn set_password(&mut self, password: &str) -> Result<bool> {
        Ok(account::set_password(&self.session, password)?)
    }

    fn set_master_user(&mut self, user: &SetMasterUser) -> Result<()> {
        Ok(account::set_master_user(
            &self.session,
            &user.name,
            &user.password,
            user.database.as_deref(),
        )?)
    }

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(account::restore(&self.session, password)?)
    }
}
