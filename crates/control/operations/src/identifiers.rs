//! Lets a request call an instance by its identifier in the AWS API. The operations know only its name.

use cluster_records::layout::Cluster;
use control_api::Request;
use control_api::clusters::{ClusterRequest, Resource};
use control_api::hosts::HostRequest;
use control_api::insights::{Dimension, InsightRequest};
use control_api::instances::InstanceRequest;
use control_api::monitoring::{MonitoringRequest, Subject};
use control_api::parameters::ParameterRequest;
use daemon_clients::daemon;

use crate::context::Context;

/// These keep their meaning even if an instance has such an identifier.
const RESERVED: [&str; 4] = ["agent", "backup", "proxy", "writer"];

/// Replaces identifiers with names. The operation reports an unknown one, and a cluster that cannot be read.
pub(crate) fn resolve(context: &Context<'_>, request: &mut Request) {
    let mut mentioned = mentions(request);
    mentioned.retain(|name| !RESERVED.contains(&name.as_str()) && !daemon::serves_all_clusters(name));
    if !mentioned.is_empty()
        && let Ok(cluster) = context.layout().and_then(|layout| Cluster::load(&layout))
    {
        for name in mentioned {
            if let Some(instance) = cluster.instance_called(name) {
                name.clone_from(&instance.name);
            }
        }
    }
}

/// The fields that may name an instance.
fn mentions(request: &mut Request) -> Vec<&mut String> {
    fn of_resource(resource: &mut Resource) -> Vec<&mut String> {
        match resource {
            Resource::Instance(name) => vec![name],
            _ => Vec::new(),
        }
    }
    fn of_subject(subject: &mut Subject) -> Option<&mut String> {
        match subject {
            Subject::Instance(name) => Some(name),
            _ => None,
        }
    }
    match request {
        Request::Instance(request) => match request {
            InstanceRequest::SetPromotionTier(one) => vec![&mut one.name],
            InstanceRequest::RemoveReader(one) => vec![&mut one.name],
            InstanceRequest::FailOver(one) => Vec::from_iter(&mut one.to),
            InstanceRequest::AddEndpoint(one) => Vec::from_iter(&mut one.instances),
            InstanceRequest::ChangeEndpoint(one) => Vec::from_iter(&mut one.0.instances),
            InstanceRequest::RestartDaemons(one) => Vec::from_iter(&mut one.name),
            InstanceRequest::KillDaemon(one) => vec![&mut one.name],
            InstanceRequest::StopDaemon(one) => vec![&mut one.name],
            InstanceRequest::StartDaemon(one) => vec![&mut one.name],
            InstanceRequest::PauseDaemon(one) => vec![&mut one.name],
            _ => Vec::new(),
        },
        Request::Cluster(ClusterRequest::ListTags(one)) => of_resource(&mut one.resource),
        Request::Cluster(ClusterRequest::ChangeTags(one)) => of_resource(&mut one.resource),
        Request::Host(HostRequest::FindLog(one)) => vec![&mut one.name],
        Request::Host(HostRequest::ListLogFiles(one)) => vec![&mut one.name],
        Request::Host(HostRequest::ReadLog(one)) => vec![&mut one.name],
        Request::Parameter(ParameterRequest::ChangeParameters(one)) => Vec::from_iter(&mut one.instance),
        Request::Parameter(ParameterRequest::SetInstanceClass(one)) => vec![&mut one.instance],
        Request::Insight(InsightRequest::GetLoad(one)) => Vec::from_iter(one.filter.get_mut(&Dimension::Instance)),
        Request::Monitoring(MonitoringRequest::GetMetrics(one)) => one
            .queries
            .iter_mut()
            .filter_map(|query| of_subject(&mut query.subject))
            .collect(),
        Request::Monitoring(MonitoringRequest::SetAlarm(one)) => {
            Vec::from_iter(of_subject(&mut one.definition.condition.query.subject))
        }
        _ => Vec::new(),
    }
}
