//! The actions on DB instances.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
