//! The actions on subnet groups.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
