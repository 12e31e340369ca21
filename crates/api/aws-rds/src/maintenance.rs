//! The actions on pending maintenance.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
