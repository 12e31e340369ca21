//! The actions on DB clusters.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
