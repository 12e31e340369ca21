//! The actions on custom endpoints.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
