//! What a backup says about its cluster, apart from the data and the settings files, and how a new directory adopts that.
//!
//! Invariant: a description has no secret. Of the RDS API's record of a cluster, which may have one, only listed fields are taken.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use cluster_records::layout::{Cluster, InstanceEntry, Layout};
use cluster_records::records;
use metadata_store::Transaction;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::setup;

/// Its name among the settings files of a backup. No file can have this name.
pub const ENTRY: &str = "/dev/null/description";

const API_PREFIX: &str = "api/rds/";
const CLUSTER_FIELDS: [&str; 11] = [
    "master_username",
    "database_name",
    "parameter_group",
    "group_parameters",
    "has_http_endpoint",
    "has_insights",
    "is_io_optimized",
    "maintenance_window",
    "upgrades_automatically",
    "backup_window",
    "copies_tags",
];
const INSTANCE_FIELDS: [&str; 5] = [
    "identifier",
    "has_insights",
    "maintenance_window",
    "upgrades_automatically",
    "copies_tags",
];

/// One cluster. Unknown fields are ignored, and missing ones have their defaults.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    tags: BTreeMap<String, String>,
    has_deletion_protection: bool,
    /// The writer, and then the readers.
    instances: Vec<Instance>,
    /// The fields of the API's record, if there is one.
    api: Map<String, Value>,
    cluster_parameter_groups: BTreeMap<String, Value>,
    instance_parameter_groups: BTreeMap<String, Value>,
    /// What the cluster has that a restore leaves to the operator, in words.
    pub omitted: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Instance {
    tier: Option<u8>,
    tags: BTreeMap<String, String>,
    api: Map<String, Value>,
}

impl Description {
    /// Describes a cluster as it is now.
    pub fn of(layout: &Layout) -> Result<Description> {
        let (cluster, store) = (Cluster::load(layout)?, layout.store()?);
        let read = |table: &str, name: &str| {
            anyhow::Ok(records::get::<Value>(&store, &format!("{API_PREFIX}{table}/{name}"))?.map(|(value, _)| value))
        };
        let record = read("clusters", layout.name())?
            .filter(|record| record["cluster_id"] == *cluster.identity.id)
            .unwrap_or_default();
        let api_instances = record["instances"].as_array().map_or(&[][..], Vec::as_slice);
        let groups = |table: &str, owners: &[Value]| -> Result<BTreeMap<String, Value>> {
            let mut groups = BTreeMap::new();
            for name in owners.iter().filter_map(|owner| owner["parameter_group"].as_str()) {
                groups.extend(read(table, name)?.map(|group| (name.to_owned(), group)));
            }
            Ok(groups)
        };
        let instance = |entry: &InstanceEntry| {
            let api = api_instances
                .iter()
                .find(|one| one["lineage"] == entry.identity.lineage());
            Instance {
                tier: entry.tier,
                tags: entry.identity.tags.clone(),
                api: select(api.unwrap_or(&Value::Null), &INSTANCE_FIELDS),
            }
        };
        Ok(Description {
            tags: cluster.identity.tags.clone(),
            has_deletion_protection: cluster.has_deletion_protection,
            instances: in_order(&cluster).map(instance).collect(),
            api: select(&record, &CLUSTER_FIELDS),
            cluster_parameter_groups: groups("cluster-parameter-groups", std::slice::from_ref(&record))?,
            instance_parameter_groups: groups("parameter-groups", api_instances)?,
            omitted: omitted(layout, &cluster, &record)?,
        })
    }

    /// The description among a backup's settings files. Earlier releases stored none.
    pub fn in_backup(files: &[(String, Vec<u8>)]) -> Result<Option<Description>> {
        let entry = files.iter().find(|(name, _)| name == ENTRY);
        entry
            .map(|(_, text)| serde_json::from_slice(text).context("the backup's description of its cluster"))
            .transpose()
    }

    /// Gives a new cluster the tags and the protection, and up to `readers_max` of the readers. The caller stores it.
    pub fn apply(&self, layout: &Layout, cluster: &mut Cluster, readers_max: usize) -> Result<()> {
        for _ in self.instances.iter().skip(1).take(readers_max) {
            setup::add_reader(layout, cluster, None)?;
        }
        for (entry, described) in cluster.instances.iter_mut().zip(&self.instances) {
            (entry.tier, entry.identity.tags) = (described.tier, described.tags.clone());
        }
        (cluster.identity.tags, cluster.has_deletion_protection) = (self.tags.clone(), self.has_deletion_protection);
        Ok(())
    }

    /// Writes the API's records for the only cluster of a new metadata store.
    pub fn restore_api_records(&self, layout: &Layout) -> Result<()> {
        if self.api.is_empty() {
            return Ok(());
        }
        let cluster = Cluster::load(layout)?;
        let resource = cluster.identity.id.to_uppercase();
        let instance = |(entry, described): (&InstanceEntry, &Instance)| {
            let lineage = entry.identity.lineage();
            let own = json!({"lineage": lineage, "resource_id": format!("db-{resource}{}", lineage.to_uppercase()), "created_at": entry.identity.created_at()});
            (!described.api.is_empty()).then(|| merged(own, &described.api, &INSTANCE_FIELDS))
        };
        let own = json!({
            "resource_id": format!("cluster-{resource}"),
            "cluster_id": cluster.identity.id,
            "engine": cluster.engine,
            "created_at": cluster.identity.created_at(),
            "instances": Vec::from_iter(in_order(&cluster).zip(&self.instances).filter_map(instance)),
        });
        let mut put = vec![(
            format!("{API_PREFIX}clusters/{}", layout.name()),
            merged(own, &self.api, &CLUSTER_FIELDS).to_string(),
        )];
        for (table, groups) in [
            ("cluster-parameter-groups", &self.cluster_parameter_groups),
            ("parameter-groups", &self.instance_parameter_groups),
        ] {
            put.extend(
                groups
                    .iter()
                    .map(|(name, group)| (format!("{API_PREFIX}{table}/{name}"), group.to_string())),
            );
        }
        records::commit(
            &layout.store()?,
            &Transaction {
                put,
                ..Transaction::default()
            },
        )
        .map(drop)
    }
}

fn in_order(cluster: &Cluster) -> impl Iterator<Item = &InstanceEntry> {
    cluster.writer().into_iter().chain(cluster.readers())
}

fn select(record: &Value, fields: &[&str]) -> Map<String, Value> {
    fields
        .iter()
        .filter_map(|field| Some(((*field).to_owned(), record.get(field)?.clone())))
        .collect()
}

/// A backup is not trusted to name other fields, such as the queue of tasks.
fn merged(mut own: Value, described: &Map<String, Value>, fields: &[&str]) -> Value {
    for (field, value) in described.iter().filter(|(field, _)| fields.contains(&field.as_str())) {
        own[field] = value.clone();
    }
    own
}

fn omitted(layout: &Layout, cluster: &Cluster, record: &Value) -> Result<Vec<String>> {
    let mut omitted = vec![format!("the port {}", cluster.port)];
    omitted.extend((!layout.is_home()).then(|| format!("the name {}", layout.name())));
    omitted.extend(
        cluster
            .endpoints
            .iter()
            .map(|endpoint| format!("the endpoint {}", endpoint.name)),
    );
    for instance in record["instances"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|one| one["parameter_group"].is_string())
    {
        omitted.push(format!(
            "the use of the parameter group {} by {}",
            instance["parameter_group"], instance["identifier"]
        ));
    }
    let features = [
        (layout.network()?.is_remote(), "remote access"),
        (cluster.has_several_writers(), "further writers"),
        (cluster.scaling.capacity.is_some(), "the capacity range"),
        (cluster.scaling.readers.is_some(), "the autoscaling policy"),
        (record["master_secret"].is_string(), "the master user's managed secret"),
    ];
    omitted.extend(
        features
            .into_iter()
            .filter(|(is_used, _)| *is_used)
            .map(|(_, name)| name.to_owned()),
    );
    Ok(omitted)
}
