//! The RDS API's records of one cluster, in a form that another metadata store can adopt.
//!
//! Invariants:
//! - Records may hold secrets and queued work, so only listed fields are saved, and only those are taken from a backup.
//! - The master user's secret is encrypted with the cluster's own data key. A copy of a snapshot under another key cannot reveal it.
//! - A restore overwrites no record of another cluster.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_records::api_keys::{self, CLUSTERS, SECRETS, SNAPSHOTS, TAGS};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::records;
use daemon_clients::keys;
use encryption::{KeySet, Purpose, Salt};
use metadata_store::Store;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

const SECRET_CONTEXT: &[u8] = b"the master user's secret in a backup";
const SECRET_OWNER_TAG: &str = "aws:rds:primaryDBClusterArn";

const MASTER_FIELDS: &[&str] = &["master_username", "database_name"];
const CLUSTER_FIELDS: &[&str] = &[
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
    "has_backtrack_window",
    "scalable_target",
    "recorded",
];
const INSTANCE_FIELDS: &[&str] = &[
    "identifier",
    "parameter_group",
    "has_insights",
    "maintenance_window",
    "upgrades_automatically",
    "copies_tags",
    "is_publicly_accessible",
    "is_private",
    "recorded",
];
const SNAPSHOT_FIELDS: &[&str] = &["id", "at", "bytes"];
const ORIGIN_FIELDS: &[&str] = &[
    "cluster",
    "resource_id",
    "engine",
    "engine_version",
    "master_username",
    "database_name",
    "has_iam_authentication",
    "port",
    "created_at",
    "master_key",
];

/// The records of a cluster. They are empty if the API has never changed it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ApiRecords {
    cluster: Map<String, Value>,
    /// In the order of the description's instances.
    instances: Vec<Map<String, Value>>,
    cluster_parameter_groups: BTreeMap<String, Tagged>,
    instance_parameter_groups: BTreeMap<String, Tagged>,
    /// By their identifiers. Of its place, a record has only the name.
    snapshots: BTreeMap<String, Tagged>,
    /// The ARN of the master user's managed secret.
    secret_arn: Option<String>,
    /// The ciphertext of that secret's record, in base64.
    secret: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Tagged {
    record: Value,
    tags: BTreeMap<String, String>,
}

/// The prefix of a table, and the kind in the keys of its tags.
type Table = (&'static str, &'static str);
const CLUSTER_GROUPS: Table = (api_keys::CLUSTER_PARAMETER_GROUPS, "cluster-pg");
const INSTANCE_GROUPS: Table = (api_keys::PARAMETER_GROUPS, "pg");
const SNAPSHOT_TABLE: Table = (SNAPSHOTS, "cluster-snapshot");

impl ApiRecords {
    /// Reads the records of the cluster, its instances and their parameter groups.
    pub fn of(layout: &Layout, cluster: &Cluster) -> Result<ApiRecords> {
        let store = layout.store()?;
        let record = read(&store, &format!("{CLUSTERS}{}", layout.name()))?
            .filter(|record| record["cluster_id"] == *cluster.identity.id)
            .unwrap_or_default();
        let recorded = record["instances"].as_array().map_or(&[][..], Vec::as_slice);
        let instances = super::described_instances(cluster).map(|entry| {
            let found = recorded.iter().find(|one| one["lineage"] == entry.identity.lineage());
            select(found.unwrap_or(&Value::Null), INSTANCE_FIELDS)
        });
        let groups = |table: Table, owners: &[Value]| -> Result<BTreeMap<String, Tagged>> {
            let mut groups = BTreeMap::new();
            for name in owners.iter().filter_map(|owner| owner["parameter_group"].as_str()) {
                if let Some(group) = read(&store, &format!("{}{name}", table.0))? {
                    groups.insert(name.to_owned(), tagged(&store, table, name, group)?);
                }
            }
            Ok(groups)
        };
        Ok(ApiRecords {
            cluster: select(&record, CLUSTER_FIELDS),
            instances: instances.collect(),
            cluster_parameter_groups: groups(CLUSTER_GROUPS, std::slice::from_ref(&record))?,
            instance_parameter_groups: groups(INSTANCE_GROUPS, recorded)?,
            secret_arn: record["master_secret"].as_str().map(str::to_owned),
            ..ApiRecords::default()
        })
    }

    /// Adds the snapshots that are in the repository with this URL.
    pub fn add_snapshots(&mut self, layout: &Layout, url: &str) -> Result<()> {
        let store = layout.store()?;
        // The URL of a repository in the directory's own store is recorded without that store.
        let is_here = |stored: &str| url == stored || (!stored.contains("://") && url.ends_with(&format!("/{stored}")));
        for entry in records::read(&store, SNAPSHOTS)? {
            let stored: Value = records::parse(&entry)?;
            if stored["status"] == "available" && stored["place"]["url"].as_str().is_some_and(is_here) {
                let identifier = &entry.key[SNAPSHOTS.len()..];
                let record = snapshot(&stored, json!({"name": stored["place"]["name"]}));
                self.snapshots.insert(
                    identifier.to_owned(),
                    tagged(&store, SNAPSHOT_TABLE, identifier, record)?,
                );
            }
        }
        Ok(())
    }

    /// Adds the master user's secret. An unchanged one keeps the `previous` ciphertext, so that the description does not change.
    pub fn add_secret(&mut self, layout: &Layout, keys: &KeySet, previous: Option<&ApiRecords>) -> Result<()> {
        let Some(key) = self.secret_key() else { return Ok(()) };
        let Some(secret) = read(&layout.store()?, &key)? else {
            return Ok(());
        };
        let active = KeySet {
            active: keys.active.clone(),
            older: Vec::new(),
        };
        let unchanged = previous.filter(|previous| previous.open_secret(&active).as_ref() == Some(&secret));
        self.secret = unchanged.and_then(|previous| previous.secret.clone()).or_else(|| {
            let text = secret.to_string();
            let ciphertext = keys
                .active
                .encrypt(Salt::random(), Purpose::Metadata, SECRET_CONTEXT, text.as_bytes());
            Some(STANDARD.encode(ciphertext))
        });
        Ok(())
    }

    /// Keeps the snapshots that the repository still has, under the URL at which it is now.
    pub fn locate_snapshots(&mut self, url: &str, names: &[String]) {
        self.snapshots.retain(|_, Tagged { record, .. }| {
            let name = record["place"]["name"].clone();
            *record = snapshot(record, json!({"url": url, "name": name}));
            names.iter().any(|present| name == **present)
        });
    }

    pub(super) fn of_master_user(&self) -> ApiRecords {
        ApiRecords {
            cluster: select(&self.cluster.clone().into(), MASTER_FIELDS),
            ..ApiRecords::default()
        }
    }

    /// Writes the records for a new cluster, unless the API itself is creating that. Returns what it has left out, in words.
    pub fn restore(&self, layout: &Layout) -> Result<Vec<String>> {
        if self.cluster.is_empty() && self.snapshots.is_empty() {
            return Ok(Vec::new());
        }
        let keys = self
            .secret
            .as_ref()
            .map(|_| keys::require(layout))
            .transpose()?
            .flatten();
        let (store, cluster) = (layout.store()?, Cluster::load(layout)?);
        let own_key = format!("{CLUSTERS}{}", layout.name());
        records::transact(&store, |transaction| {
            let (mut omitted, mut others) = (Vec::new(), records::read(&store, CLUSTERS)?);
            let present = others.extract_if(.., |entry| entry.key == own_key).next();
            if let Some(present) = present.as_ref().map(records::parse::<Value>).transpose()?
                && (present["cluster_id"] == *cluster.identity.id || present["queue"] != json!([]))
            {
                return Ok(omitted);
            }
            let mut insert = |key: String, value: &Value| {
                let is_free = read(&store, &key)?.is_none();
                if is_free {
                    transaction.expect.push((key.clone(), 0));
                    transaction.put.push((key, value.to_string()));
                }
                anyhow::Ok(is_free)
            };
            for ((prefix, kind), noun, entries) in [
                (CLUSTER_GROUPS, "parameter group", &self.cluster_parameter_groups),
                (INSTANCE_GROUPS, "parameter group", &self.instance_parameter_groups),
                (SNAPSHOT_TABLE, "API's snapshot", &self.snapshots),
            ] {
                for (name, Tagged { record, tags }) in entries {
                    let key = format!("{prefix}{name}");
                    if insert(key.clone(), record)? {
                        insert(format!("{TAGS}{kind}:{name}"), &json!(tags))?;
                    } else if read(&store, &key)?.as_ref() != Some(record) {
                        omitted.push(format!("the {noun} {name}, whose name is taken"));
                    }
                }
            }
            let is_taken = |name: &Value| others.iter().any(|other| other.value.contains(&name.to_string()));
            let mut record = self.cluster_record(&cluster, is_taken, &mut omitted);
            if let Some(key) = self.secret_key() {
                match keys.as_ref().and_then(|cluster| self.secret_for(layout, &cluster.keys)) {
                    Some(secret) if insert(key, &secret)? => record["master_secret"] = json!(self.secret_arn),
                    _ => omitted.push("the master user's managed secret".to_owned()),
                }
            }
            if !self.cluster.is_empty() {
                let revision = present.map_or(0, |present| present.revision);
                transaction.expect.push((own_key.clone(), revision));
                transaction.put.push((own_key.clone(), record.to_string()));
            }
            Ok(omitted)
        })
    }

    fn cluster_record(&self, cluster: &Cluster, is_taken: impl Fn(&Value) -> bool, omitted: &mut Vec<String>) -> Value {
        let (resource, mut instances) = (cluster.identity.id.to_uppercase(), Vec::new());
        for (entry, described) in super::described_instances(cluster).zip(&self.instances) {
            match described.get("identifier") {
                Some(identifier) if is_taken(identifier) => {
                    omitted.push(format!("the instance identifier {identifier}, which is taken"))
                }
                Some(_) => {
                    let lineage = entry.identity.lineage();
                    let own = json!({
                        "lineage": lineage,
                        "resource_id": format!("db-{resource}{}", lineage.to_uppercase()),
                        "created_at": entry.identity.created_at(),
                    });
                    instances.push(merged(own, &described.clone().into(), INSTANCE_FIELDS));
                }
                None => {}
            }
        }
        let own = json!({
            "resource_id": api_keys::cluster_resource_id(&cluster.identity.id),
            "cluster_id": cluster.identity.id,
            "engine": cluster.engine,
            "created_at": cluster.identity.created_at(),
            "instances": instances,
            "queue": [],
        });
        merged(own, &self.cluster.clone().into(), CLUSTER_FIELDS)
    }

    /// An ARN ends with the secret's name and a random suffix.
    fn secret_key(&self) -> Option<String> {
        let (name, _) = self.secret_arn.as_ref()?.split_once(":secret:")?.1.rsplit_once('-')?;
        Some(format!("{SECRETS}{name}"))
    }

    /// It is `None` without the data key that the cluster had at the time.
    fn open_secret(&self, keys: &KeySet) -> Option<Value> {
        let ciphertext = STANDARD.decode(self.secret.as_ref()?).ok()?;
        serde_json::from_slice(&keys.decrypt(Purpose::Metadata, SECRET_CONTEXT, &ciphertext).ok()?).ok()
    }

    /// The secret as the new cluster owns it. A restore renews the administrator's password, so a secret with that one is of no use.
    fn secret_for(&self, layout: &Layout, keys: &KeySet) -> Option<Value> {
        let is_administrator = *self.cluster.get("master_username")? == layout.administrator().ok()?;
        let mut secret = self.open_secret(keys).filter(|_| !is_administrator)?;
        let owner = secret.get_mut("tags")?.get_mut(SECRET_OWNER_TAG)?;
        *owner = format!("{}:{}", owner.as_str()?.rsplit_once(':')?.0, layout.name()).into();
        Some(secret)
    }
}

/// The restored directory may read a snapshot, but its owner is unknown, so it deletes nothing from the repository.
fn snapshot(stored: &Value, place: Value) -> Value {
    let origin = merged(json!({"owner": "unknown"}), &stored["origin"], ORIGIN_FIELDS);
    merged(
        json!({"status": "available", "place": place, "origin": origin}),
        stored,
        SNAPSHOT_FIELDS,
    )
}

fn read(store: &dyn Store, key: &str) -> Result<Option<Value>> {
    Ok(records::get::<Value>(store, key)?.map(|(value, _)| value))
}

fn tagged(store: &dyn Store, (_, kind): Table, name: &str, record: Value) -> Result<Tagged> {
    let tags = read(store, &format!("{TAGS}{kind}:{name}"))?.map(serde_json::from_value);
    Ok(Tagged {
        record,
        tags: tags.transpose().context("the stored tags")?.unwrap_or_default(),
    })
}

fn select(record: &Value, fields: &[&str]) -> Map<String, Value> {
    fields
        .iter()
        .filter_map(|field| Some(((*field).to_owned(), record.get(field)?.clone())))
        .collect()
}

fn merged(mut own: Value, described: &Value, fields: &[&str]) -> Value {
    for (field, value) in select(described, fields) {
        own[field] = value;
    }
    own
}
