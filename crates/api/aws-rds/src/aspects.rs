//! The features that take part in the actions on clusters and instances.

use anyhow::Result;

use crate::aspect::Aspect;
use crate::tasks::Task;

/// In the order in which their tasks run.
pub(crate) const ALL: &[&dyn Aspect] = &[
    &crate::subscriptions::Subscriptions,
    &crate::options::Options,
    // Networks.
    &crate::network::Networking,
    // The master user.
    &crate::master_user::MasterUser,
    // Parameters and maintenance.
    &crate::maintenance::Maintenance,
    &crate::parameter_groups::attachment::ParameterGroups,
    &crate::instance_classes::InstanceClasses,
    // Backups.
    &crate::backups::settings::Backups,
];

/// The tasks of all aspects.
pub(crate) fn tasks(of: impl FnMut(&dyn Aspect) -> Result<Vec<Task>>) -> Result<Vec<Task>> {
    Ok(ALL.iter().copied().map(of).collect::<Result<Vec<_>>>()?.concat())
}
