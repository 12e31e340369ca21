//! The actions on snapshot exports.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
