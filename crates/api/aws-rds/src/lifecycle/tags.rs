//! The actions on tags.

use anyhow::Result;
use api_service::{Action, Call, Host, tagging};
use control_api::clusters::Resource;
use serde_json::{Value, json};

use crate::global;
use crate::lifecycle::aspects;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Inventory};
use crate::model::names::{self, Kind};
use crate::model::records::InstanceRecord;
use crate::model::tag_sets::{self, TAGS, TagChange, Tags};
use crate::model::tasks::{Status, Task};
use crate::networking::endpoints::{self, Custom};

pub(crate) const ACTIONS: &[Action] = &[
    Action::write("AddTagsToResource", add, "ResourceName Tags"),
    Action::write("RemoveTagsFromResource", remove, "ResourceName TagKeys"),
    Action::read("ListTagsForResource", list, "ResourceName"),
];

/// Where a resource's tags are kept.
enum Holder {
    /// In Borealis, with this resource of the cluster of this name.
    Borealis(String, Resource),
    /// In the queue of the cluster of this name, until the cluster or the instance with this resource ID has been created.
    Queue(String, Option<String>),
    /// In [`TAGS`], under this name.
    Table(String),
}

fn add(call: &Call<'_>) -> Result<Value> {
    change(call, &TagChange::setting(tag_sets::parse(call.input)?))
}

fn remove(call: &Call<'_>) -> Result<Value> {
    let remove = call.input.texts("TagKeys").into_iter().map(str::to_owned).collect();
    change(
        call,
        &TagChange {
            set: Tags::new(),
            remove,
        },
    )
}

fn list(call: &Call<'_>) -> Result<Value> {
    let (_, tags) = find(call.host, call.input.required("ResourceName")?)?;
    Ok(json!({"TagList": tagging::list(&tags)}))
}

fn change(call: &Call<'_>, change: &TagChange) -> Result<Value> {
    let (holder, tags) = find(call.host, call.input.required("ResourceName")?)?;
    change.applied_to(tags.clone())?;
    match holder {
        Holder::Borealis(cluster, resource) => drop(call.host.run(Some(&cluster), change.operation(resource, &tags))?),
        Holder::Queue(cluster, instance) => drop(inventory::update(call.host, &cluster, |cluster| {
            cluster.require_active()?;
            cluster.enqueue_for(
                instance.as_deref(),
                Status::Available,
                vec![Task::ChangeTags(change.clone())],
            )
        })?),
        Holder::Table(name) => TAGS.update(call.host, &name, |stored| {
            *stored = Some(change.applied_to(stored.take().unwrap_or_default())?).filter(|tags| !tags.is_empty());
            Ok(())
        })?,
    }
    Ok(json!({}))
}

fn find(host: &Host, arn: &str) -> Result<(Holder, Tags)> {
    let (kind, name) = names::parse_arn(host, arn)?;
    match kind {
        Kind::Cluster => Ok(of_cluster(&inventory::find(host, name)?, None)),
        Kind::Instance => Inventory::of_instance(host, name)?
            .instance(host, name)
            .map(|(cluster, instance)| of_cluster(cluster, Some(instance))),
        Kind::Endpoint => {
            let inventory = Inventory::load(host)?;
            let Custom { cluster, entry, .. } = endpoints::find(&inventory, name)?;
            let holder = Holder::Borealis(cluster.name.clone(), Resource::Endpoint(entry.name.clone()));
            Ok((holder, entry.identity.tags.clone()))
        }
        Kind::GlobalCluster => {
            let id = global::clusters::find(host, name)?.attributes.resource_id;
            Ok((Holder::Table(kind.resource(&id)), tag_sets::get(host, kind, &id)?))
        }
        _ => {
            for aspect in aspects::ALL {
                if aspect.has_resource(host, kind, name)? {
                    return Ok((Holder::Table(kind.resource(name)), tag_sets::get(host, kind, name)?));
                }
            }
            Err(kind.not_found(name))
        }
    }
}

fn of_cluster(cluster: &DbCluster, instance: Option<&InstanceRecord>) -> (Holder, Tags) {
    let is_queued = cluster
        .record
        .pending(instance)
        .any(|task| matches!(task, Task::ChangeTags(_)));
    let holder = match cluster.tagged(instance) {
        Some((resource, _)) if !is_queued => Holder::Borealis(cluster.name.clone(), resource),
        _ => Holder::Queue(
            cluster.name.clone(),
            instance.map(|instance| instance.resource_id.clone()),
        ),
    };
    (holder, cluster.tags(instance))
}
