//! The features that take part in the actions on clusters and instances.

use anyhow::Result;

use crate::model::aspect::Aspect;
use crate::model::tasks::Task;

/// In the order in which their tasks run.
pub(crate) const ALL: &[&dyn Aspect] = &[
    &crate::subscriptions::Subscriptions,
    &crate::lifecycle::options::Options,
    &crate::lifecycle::recorded::RecordedSettings,
    &crate::networking::network::Networking,
    &crate::iam::IamAuthentication,
    &crate::master_user::MasterUser,
    &crate::configuration::maintenance::Maintenance,
    &crate::configuration::parameter_groups::attachment::ParameterGroups,
    &crate::configuration::capacity::ServerlessCapacity,
    &crate::configuration::instance_classes::InstanceClasses,
    &crate::backups::settings::Backups,
    &crate::proxies::records::Proxies,
    &crate::global::membership::GlobalMembership,
    // It may generate a master key, so nothing refuses the request after it.
    &crate::encryption::Encryption,
];

/// The tasks of all aspects.
pub(crate) fn tasks(of: impl FnMut(&dyn Aspect) -> Result<Vec<Task>>) -> Result<Vec<Task>> {
    Ok(ALL.iter().copied().map(of).collect::<Result<Vec<_>>>()?.concat())
}
