//! Creates, describes, changes and deletes clusters and instances, with the help of every feature's aspect.

pub(crate) mod aspects;
pub(crate) mod clusters;
pub(crate) mod creation;
pub(crate) mod descriptions;
pub(crate) mod instances;
pub(crate) mod options;
pub(crate) mod recorded;
pub(crate) mod restores;
pub(crate) mod tags;
