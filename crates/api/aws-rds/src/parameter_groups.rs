//! The actions on parameter groups.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
