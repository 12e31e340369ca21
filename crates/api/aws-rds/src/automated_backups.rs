//! The actions on automated backups.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
