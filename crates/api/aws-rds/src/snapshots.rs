//! The actions on snapshots.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
