//! The actions on event subscriptions.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
