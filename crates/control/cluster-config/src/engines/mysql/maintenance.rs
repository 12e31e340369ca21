//! Maintenance requests to a MySQL instance.

use std::time::Duration;

use anyhow::Result;
use cluster_records::engine_name::Series;
use compute_innodb::maintenance::{self, Session};
use compute_mysql::config::Config;
use compute_mysql::maintenance::{account, live_settings, rotation};
use control_api::fail;
use control_api::instances::{MasterPrivileges, RotateMasterPassword, RotationStep, SetMasterUser};

use crate::engines::Maintenance;

pub(super) struct Instance {
    config: Config,
    session: Session,
}

impl Instance {
    pub(super) fn new(config: Config) -> Instance {
        Instance {
            session: Session::of(&config.folder()),
            config,
        }
    }
}

impl Maintenance for Instance {
    fn check_settings(&mut self) -> Result<()> {
        Ok(live_settings::check(&self.config)?)
    }

    fn reload(&mut self) -> Result<()> {
        Ok(live_settings::reload(&self.config)?)
    }

    fn pending_restart(&mut self) -> Result<Vec<String>> {
        Ok(live_settings::pending_restart(&self.config)?)
    }

    fn drain(&mut self) -> Result<()> {
        Ok(maintenance::drain(&self.session)?)
    }

    fn set_password(&mut self, password: &str) -> Result<bool> {
        Ok(account::set_password(&self.session, password)?)
    }

    fn set_master_user(&mut self, user: &SetMasterUser) -> Result<()> {
        let is_restricted = match user.privileges {
            MasterPrivileges::Restricted => true,
            MasterPrivileges::Unchanged => account::is_restricted(&self.session, &user.name)?,
            MasterPrivileges::All => false,
        };
        let set = if is_restricted {
            account::set_restricted
        } else {
            account::set_superuser
        };
        set(&self.session, &user.name, &user.password)?;
        Ok(user
            .database
            .iter()
            .try_for_each(|name| self.session.create_database(name))?)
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
        Ok(maintenance::catch_up(&self.config.folder())?)
    }

    fn restore_account(&mut self, password: &str) -> Result<()> {
        Ok(account::restore(&self.session, password)?)
    }

    fn check_version(&mut self, _: Series) -> Result<()> {
        self.check_upgrade()
    }

    fn check_upgrade(&mut self) -> Result<()> {
        fail!(Unsupported, "Borealis supports no later series of MySQL")
    }

    fn analyze(&mut self) -> Result<Option<Vec<String>>> {
        Ok(Some(Vec::new()))
    }
}
