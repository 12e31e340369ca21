//! The sets of dimensions under which CloudWatch knows clusters, roles and instances.

use std::collections::BTreeMap;

use anyhow::Result;
use api_service::{Call, Host, Input};
use control_api::monitoring::{Metric, Scope, Subject};
use serde_json::{Value, json};

const CLUSTER: &str = "DBClusterIdentifier";

/// Values by name.
pub(super) type Dimensions = BTreeMap<String, String>;

/// What one set of dimensions stands for. The empty set stands for the hosts.
pub(super) struct Resource {
    pub(super) dimensions: Dimensions,
    pub(super) cluster: Option<String>,
    pub(super) subject: Subject,
}

impl Resource {
    pub(super) fn all(host: &Host) -> Result<Vec<Resource>> {
        let mut resources = vec![Resource::new(&[], None, Subject::Cluster)];
        for (layout, _) in host.home.clusters()?.iter().filter(|(_, cluster)| cluster.exists()) {
            let name = layout.name();
            resources.push(Resource::new(&[(CLUSTER, name)], Some(name), Subject::Cluster));
            for (role, subject) in [("WRITER", Subject::Writer), ("READER", Subject::Readers)] {
                resources.push(Resource::new(&[(CLUSTER, name), ("Role", role)], Some(name), subject));
            }
        }
        for instance in aws_rds::lookup::instances(host)? {
            let dimensions = [("DBInstanceIdentifier", instance.identifier.as_str())];
            resources.push(Resource::new(
                &dimensions,
                Some(&instance.cluster),
                Subject::Instance(instance.name),
            ));
        }
        Ok(resources)
    }

    /// Those that the caller's key reaches.
    pub(super) fn permitted(call: &Call<'_>) -> Result<Vec<Resource>> {
        let mut resources = Resource::all(call.host)?;
        resources.retain(|resource| call.limits.permits_owner(resource.cluster.as_deref()));
        Ok(resources)
    }

    /// The resource that `Dimensions` names, if it has this metric.
    pub(super) fn find<'a>(
        resources: &'a [Resource],
        input: Input<'_>,
        metric: Metric,
    ) -> Result<Option<&'a Resource>> {
        let dimensions = parse(input)?;
        let fits = |resource: &&Resource| resource.cluster.is_none() == (metric.scope() == Scope::Hosts);
        Ok(resources
            .iter()
            .find(|resource| resource.dimensions == dimensions)
            .filter(fits))
    }

    /// Whether `ListMetrics` shows this combination. A cluster's metrics can also be read through its instances.
    pub(super) fn lists(&self, metric: Metric) -> bool {
        match metric.scope() {
            Scope::Hosts => self.cluster.is_none(),
            Scope::Cluster => self.cluster.is_some() && self.subject == Subject::Cluster,
            Scope::Instance => self.cluster.is_some(),
        }
    }

    fn new(dimensions: &[(&str, &str)], cluster: Option<&str>, subject: Subject) -> Resource {
        let dimensions = dimensions
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        Resource {
            dimensions,
            cluster: cluster.map(str::to_owned),
            subject,
        }
    }
}

pub(super) fn parse(input: Input<'_>) -> Result<Dimensions> {
    let pair = |one: Input<'_>| Ok((one.required("Name")?.to_owned(), one.required("Value")?.to_owned()));
    input.list("Dimensions").into_iter().map(pair).collect()
}

pub(super) fn render(dimensions: &Dimensions) -> Value {
    dimensions
        .iter()
        .map(|(name, value)| json!({"Name": name, "Value": value}))
        .collect()
}
