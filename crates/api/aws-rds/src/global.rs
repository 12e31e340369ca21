//! Global clusters. One with members is a global database; an empty one exists only in this API.

pub(crate) mod actions;
pub(crate) mod clusters;
pub(crate) mod membership;
