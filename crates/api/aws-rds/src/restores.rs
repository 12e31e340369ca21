//! The actions on restores.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
