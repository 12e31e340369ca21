//! The actions on engine versions, instance classes and quotas.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
