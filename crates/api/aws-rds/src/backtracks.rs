//! The actions on backtracks.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
