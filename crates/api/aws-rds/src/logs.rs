//! The actions on log files.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
