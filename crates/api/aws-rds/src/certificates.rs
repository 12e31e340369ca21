//! The actions on certificates.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
