//! The actions on tags.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
