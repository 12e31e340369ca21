//! The parameter `DBInstanceClass`.

use anyhow::Result;
use api_service::{Call, Host, refuse};
use cluster_config::parameters;
use control_api::instances::RestartDaemons;
use control_api::parameters::{InstanceClass, SetInstanceClass};
use control_api::scaling::SERVERLESS_CLASS;
use serde_json::Value;

use crate::model::aspect::{Aspect, Occasion, Step};
use crate::model::db_cluster::DbCluster;
use crate::model::records::InstanceRecord;
use crate::model::tasks::{Status, Task};

/// The API's class for an instance that has none, and is sized from its host's memory.
const HOST_CLASS: &str = "db.host";

pub(crate) struct InstanceClasses;

impl Aspect for InstanceClasses {
    fn configure_instance(
        &self,
        call: &Call<'_>,
        occasion: Occasion,
        cluster: &DbCluster,
        instance: &mut InstanceRecord,
    ) -> Result<Vec<Task>> {
        let Some(class) = call.input.text("DBInstanceClass") else {
            return Ok(Vec::new());
        };
        check(cluster, class)?;
        let task = Task::SetInstanceClass(class.to_owned());
        if occasion == Occasion::Creation {
            return Ok(vec![task]);
        }
        // A request for the present class cancels a deferred change.
        instance
            .deferred
            .retain(|task| !matches!(task, Task::SetInstanceClass(_)));
        let expected = last_class(cluster.record.pending(Some(instance)));
        if expected.unwrap_or_else(|| stored_class(cluster, instance)) != class {
            instance.deferred.push(task);
        }
        Ok(Vec::new())
    }

    fn describe_instances(&self, _: &Host, described: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        for (cluster, instance, description) in described {
            let creation = cluster
                .record
                .work_on(Some(instance))
                .filter(|work| work.status == Status::Creating);
            let class =
                last_class(creation.flat_map(|work| &work.tasks)).unwrap_or_else(|| stored_class(cluster, instance));
            if let Some(next) = last_class(cluster.record.pending(Some(instance))).filter(|next| *next != class) {
                description["PendingModifiedValues"]["DBInstanceClass"] = next.into();
            }
            description["DBInstanceClass"] = class.into();
        }
        Ok(())
    }
}

/// The step for [`Task::SetInstanceClass`]. The restart also gives a new instance its static parameters.
pub(crate) fn apply(step: &Step<'_>, class: &str) -> Result<()> {
    let name = &step.cluster.require_entry(step.instance()?)?.name;
    let reloaded = step.run(SetInstanceClass {
        instance: name.clone(),
        class: (class != HOST_CLASS).then(|| class.to_owned()),
    })?;
    if reloaded.pending_restart.contains_key(name) {
        step.run(RestartDaemons {
            name: Some(name.clone()),
        })?;
    }
    Ok(())
}

fn check(cluster: &DbCluster, class: &str) -> Result<()> {
    let reason = match (class, cluster.scaling().capacity) {
        (SERVERLESS_CLASS, Some(_)) | (HOST_CLASS, None) => return Ok(()),
        (SERVERLESS_CLASS, None) => "Set the cluster's ServerlessV2ScalingConfiguration first.",
        (HOST_CLASS, Some(_)) => "In a cluster with a capacity range, an instance is serverless or has a fixed class.",
        _ if InstanceClass::named(class).is_some() => return Ok(()),
        _ => "DescribeOrderableDBInstanceOptions lists the classes.",
    };
    refuse!(
        "InvalidParameterCombination",
        "The instance cannot have DBInstanceClass={class}. {reason}"
    )
}

fn last_class<'a>(tasks: impl Iterator<Item = &'a Task>) -> Option<String> {
    tasks.fold(None, |earlier, task| match task {
        Task::SetInstanceClass(class) => Some(class.clone()),
        _ => earlier,
    })
}

/// A damaged configuration file of one instance must not fail the description of all.
fn stored_class(cluster: &DbCluster, instance: &InstanceRecord) -> String {
    let read = cluster
        .entry(instance)
        .map(|entry| parameters::read(cluster.layout()?, cluster.record.engine, Some(&entry.name)));
    let managed = read.transpose().unwrap_or_else(|error| {
        tracing::warn!(instance = instance.identifier, "class.read: {error:#}");
        None
    });
    match managed.and_then(|managed| managed.class) {
        class if cluster.scaling().range_of(class.as_deref()).is_some() => SERVERLESS_CLASS.to_owned(),
        Some(class) if class != SERVERLESS_CLASS => class,
        _ => HOST_CLASS.to_owned(),
    }
}
