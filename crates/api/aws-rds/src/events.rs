//! The actions on events.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
