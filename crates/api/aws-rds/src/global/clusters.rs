//! Finds and describes the global clusters that are empty or have a member in this region.

use anyhow::Result;
use api_service::{ApiError, Host, tagging};
use cluster_records::api_keys;
use control_api::engine::EngineName;
use control_api::global::{DescribeGlobalDatabase, GlobalDatabase, Region, RegionRole, RegionState};
use daemon_clients::keys::KeyFile;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::configuration::engine_versions;
use crate::encryption::master_key;
use crate::model::aspect::extend;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::model::names::{self, Kind};
use crate::model::store::Table;
use crate::model::tag_sets;
use crate::networking::addresses::Addresses;

pub(super) const INVALID_STATE: &str = "InvalidGlobalClusterStateFault";
/// The global clusters that are not global databases yet, or not any more.
pub(super) const EMPTY: Table<Attributes> = Table::new("api/rds/global-clusters/");

/// What a global cluster has besides its members.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attributes {
    /// Its tags are stored under this ID, because another region can change its name.
    pub(crate) resource_id: String,
    pub(super) engine: EngineName,
    pub(super) engine_version: Option<String>,
    pub(super) database_name: Option<String>,
    pub(super) is_encrypted: bool,
    pub(super) is_protected: bool,
}

pub(crate) struct GlobalCluster {
    pub(super) name: String,
    pub(crate) attributes: Attributes,
    /// This region's member, or the cluster that is about to become the first one.
    pub(crate) local: Option<DbCluster>,
}

impl Attributes {
    /// Those of a global cluster with this member.
    pub(super) fn of(host: &Host, cluster: &DbCluster) -> Result<Attributes> {
        let shared = cluster.global.as_ref().map(|record| &record.shared);
        Ok(Attributes {
            resource_id: shared
                .map(|shared| api_keys::cluster_resource_id(&shared.id))
                .unwrap_or_default(),
            engine: cluster.record.engine,
            engine_version: engine_versions::of(host, cluster)?,
            database_name: cluster.record.database_name.clone(),
            is_encrypted: master_key(&KeyFile::load(&host.home)?.unwrap_or_default(), cluster).is_some(),
            is_protected: shared.is_some_and(|shared| shared.settings.has_deletion_protection),
        })
    }
}

impl GlobalCluster {
    /// The local cluster on which the typed operations run, or `None` if there are no members.
    pub(super) fn member(&self) -> Result<Option<&str>> {
        match &self.local {
            Some(cluster) if cluster.founded_global_cluster().is_some() => {
                Err(ApiError::new(INVALID_STATE, format!("Global cluster {} is being created.", self.name)).into())
            }
            local => Ok(local.as_ref().map(|cluster| cluster.name.as_str())),
        }
    }

    /// The region and the name of each member.
    pub(super) fn members(&self) -> impl Iterator<Item = (&str, &str)> {
        let records = self.local.iter().flat_map(|cluster| &cluster.global);
        let members = records.flat_map(|record| record.shared.active_members());
        members.map(|member| (member.region.as_str(), member.cluster.as_str()))
    }

    /// The shape `GlobalCluster`.
    pub(super) fn describe(&self, host: &Host) -> Result<Value> {
        let (attributes, addresses) = (&self.attributes, Addresses::load(host)?);
        let mut description = json!({
            "GlobalClusterIdentifier": self.name,
            "GlobalClusterResourceId": attributes.resource_id,
            "GlobalClusterArn": Kind::GlobalCluster.arn(host, &self.name),
            "Status": "available",
            "Engine": names::engine_name(attributes.engine),
            "EngineVersion": attributes.engine_version,
            "DatabaseName": attributes.database_name,
            "StorageEncrypted": attributes.is_encrypted,
            "DeletionProtection": attributes.is_protected,
            "GlobalClusterMembers": [],
            "Endpoint": self.local.as_ref().and_then(|cluster| addresses.of_writer(cluster)),
            "TagList": tagging::list(&tag_sets::get(host, Kind::GlobalCluster, &attributes.resource_id)?),
        });
        let Some(cluster) = &self.local else {
            return Ok(description);
        };
        if cluster.founded_global_cluster().is_some() {
            let first =
                json!({"DBClusterArn": Kind::Cluster.arn(host, &cluster.name), "IsWriter": true, "Readers": []});
            extend(
                &mut description,
                json!({"Status": "creating", "GlobalClusterMembers": [first]}),
            );
        } else if let Some(database) = host.run(Some(&cluster.name), DescribeGlobalDatabase)? {
            extend(&mut description, observed_members(host, &database));
        }
        Ok(description)
    }
}

pub(super) fn list(host: &Host) -> Result<Vec<GlobalCluster>> {
    // An empty one is read first, because its record is deleted after its global database is created.
    let (mut empty, mut all) = (EMPTY.list(host)?, Vec::new());
    for cluster in Inventory::load(host)?.clusters {
        let actual = cluster
            .global
            .as_ref()
            .map(|record| record.shared.settings.name.as_str());
        if let Some(name) = actual.or(cluster.founded_global_cluster()) {
            let requested = empty
                .remove(name)
                .filter(|_| cluster.founded_global_cluster().is_some());
            all.push(GlobalCluster {
                name: name.to_owned(),
                attributes: requested.map_or_else(|| Attributes::of(host, &cluster), Ok)?,
                local: Some(cluster),
            });
        }
    }
    all.extend(empty.into_iter().map(|(name, attributes)| GlobalCluster {
        name,
        attributes,
        local: None,
    }));
    Ok(all)
}

/// The global cluster with this identifier or ARN, if there is one.
pub(super) fn get(host: &Host, reference: &str) -> Result<Option<GlobalCluster>> {
    let name = Kind::GlobalCluster.name_in(host, reference);
    // Names from the command line may differ only in case.
    let similar = list(host)?
        .into_iter()
        .filter(|one| one.name.eq_ignore_ascii_case(name));
    Ok(similar.max_by_key(|one| one.name == name))
}

pub(crate) fn find(host: &Host, reference: &str) -> Result<GlobalCluster> {
    get(host, reference)?.ok_or_else(|| Kind::GlobalCluster.not_found(reference))
}

pub(super) fn member_arn(host: &Host, region: &str, cluster: &str) -> String {
    host.account
        .in_region(region)
        .arn("rds", &Kind::Cluster.resource(cluster))
}

fn observed_members(host: &Host, database: &GlobalDatabase) -> Value {
    let arn = |region: &Region| member_arn(host, &region.name, &region.cluster);
    let member = |region: &Region| match region.role {
        RegionRole::Primary => {
            let secondaries = database
                .regions
                .iter()
                .filter(|other| other.role == RegionRole::Secondary);
            json!({"DBClusterArn": arn(region), "IsWriter": true, "Readers": Vec::from_iter(secondaries.map(arn))})
        }
        RegionRole::Secondary => json!({
            "DBClusterArn": arn(region),
            "IsWriter": false,
            "Readers": [],
            "GlobalWriteForwardingStatus": "disabled",
            "SynchronizationStatus": if region.state == RegionState::Streaming { "connected" } else { "pending-resync" },
        }),
    };
    let is_handing_over = database
        .regions
        .iter()
        .any(|region| region.state == RegionState::HandingOver);
    let status = match &database.pending {
        Some(pending) if pending.is_failover => "failing-over",
        None if !is_handing_over => "available",
        _ => "switching-over",
    };
    let change = database.pending.as_ref().map(|pending| {
        json!({
            "Status": status,
            "FromDbClusterArn": database.region(&database.primary).map(arn),
            "ToDbClusterArn": database.region(&pending.to).map(arn),
            "IsDataLossAllowed": pending.is_failover,
        })
    });
    json!({"Status": status, "FailoverState": change, "GlobalClusterMembers": Vec::from_iter(database.regions.iter().map(member))})
}
