//! The actions on features that Borealis lacks.

use api_service::Action;

pub(crate) const ACTIONS: &[Action] = &[];
