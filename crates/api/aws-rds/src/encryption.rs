//! `StorageEncrypted` and `KmsKeyId`.
//!
//! Invariant: a request can name no file, endpoint or credentials that an operator has not configured.

use anyhow::Result;
use api_service::{Call, Host, refuse};
use control_api::Error;
use control_api::backups::DescribeStores;
use control_api::encryption::MasterKeyOptions;
use daemon_clients::keys::{self, KeyFile, KeySource};
use key_service::MasterKey;
use serde_json::{Value, json};

use crate::model::aspect::{Aspect, Occasion, extend};
use crate::model::db_cluster::DbCluster;
use crate::model::records::InstanceRecord;
use crate::model::tasks::Task;

const NOT_ACCESSIBLE: &str = "KMSKeyNotAccessibleFault";
/// The alias of the key that AWS manages for RDS. It stands for the default master key.
const DEFAULT_ALIAS: &str = "alias/aws/rds";
const KMS_PREFIX: &str = "awskms:";

pub(crate) struct Encryption;

impl Aspect for Encryption {
    fn configure_cluster(&self, call: &Call<'_>, occasion: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        let is_encrypted = call.input.flag("StorageEncrypted") == Some(true);
        let id = match (occasion, requested_id(call)) {
            (Occasion::Creation, Some(_)) if !is_encrypted => {
                refuse!("InvalidParameterCombination", "KmsKeyId requires StorageEncrypted.")
            }
            (_, id) => id.or(is_encrypted.then_some(DEFAULT_ALIAS)),
        };
        if occasion != Occasion::Modification {
            cluster.record.requested_key = id.map(|id| usable_key(call.host, id)).transpose()?;
        }
        Ok(Vec::new())
    }

    fn describe_clusters(&self, host: &Host, clusters: &mut [(&DbCluster, Value)]) -> Result<()> {
        let file = KeyFile::load(&host.home)?.unwrap_or_default();
        for (cluster, description) in clusters {
            extend(description, members(master_key(&file, cluster).as_deref()));
        }
        Ok(())
    }

    fn describe_instances(&self, host: &Host, instances: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        let file = KeyFile::load(&host.home)?.unwrap_or_default();
        for (cluster, _, description) in instances {
            extend(description, members(master_key(&file, cluster).as_deref()));
        }
        Ok(())
    }
}

/// The master key that a request's `KmsKeyId` names.
pub(crate) fn requested_key(call: &Call<'_>) -> Result<Option<MasterKeyOptions>> {
    requested_id(call).map(|id| usable_key(call.host, id)).transpose()
}

/// The `KmsKeyId` of a master key. One that is not in KMS keeps its prefix.
pub(crate) fn kms_key_id(master_key: &str) -> &str {
    master_key.strip_prefix(KMS_PREFIX).unwrap_or(master_key)
}

fn members(master_key: Option<&str>) -> Value {
    json!({"StorageEncrypted": master_key.is_some(), "KmsKeyId": master_key.map(kms_key_id)})
}

/// A cluster that is being created may not have its keys yet.
pub(crate) fn master_key(file: &KeyFile, cluster: &DbCluster) -> Option<String> {
    let actual = cluster.actual.as_ref();
    let requested = cluster.record.requested_key.as_ref().map(|requested| &requested.key);
    match actual.and_then(|actual| file.clusters.get(&actual.key_owner(actual.layout.as_ref()?))) {
        Some(record) => Some(record.current.source().master.to_string()),
        None if cluster.ready_layout().is_some() => None,
        None => requested.or(cluster.record.source_key.as_ref()).cloned(),
    }
}

fn requested_id<'a>(call: &Call<'a>) -> Option<&'a str> {
    call.input.text("KmsKeyId").filter(|id| !id.is_empty())
}

fn usable_key(host: &Host, id: &str) -> Result<MasterKeyOptions> {
    let source = match id {
        DEFAULT_ALIAS => keys::store::default_or_generated_key(&host.home)?,
        _ => {
            let default = keys::store::default_key(&host.home.store()?)?;
            let file = KeyFile::load(&host.home)?.unwrap_or_default();
            let in_use = file.clusters.values().map(|record| record.current.source());
            choose(&Vec::from_iter(default.into_iter().chain(in_use)), id)?
        }
    };
    if let Err(error) = keys::check(&host.home, &source) {
        refuse!(NOT_ACCESSIBLE, "The master key cannot be used: {error:#}.");
    }
    let store = host.run(None, DescribeStores)?.default;
    if let Some(store) = store
        .as_deref()
        .map(str::parse)
        .transpose()
        .map_err(anyhow::Error::msg)?
        && let Err(error) = keys::generated::require_exported(&host.home, &source.master, &store)
    {
        let Error { message, hint, .. } = Error::from(error);
        refuse!(
            NOT_ACCESSIBLE,
            "The master key cannot be used: {message}; {}.",
            hint.unwrap_or_default()
        );
    }
    Ok(source.options())
}

/// Another KMS key is reached in the same way as the first configured one.
fn choose(configured: &[KeySource], id: &str) -> Result<KeySource> {
    let is_in_kms = |key: &MasterKey| matches!(key, MasterKey::AwsKms(_));
    if let Ok(master) = id.parse().or_else(|_| format!("{KMS_PREFIX}{id}").parse()) {
        let in_same_service = || {
            configured
                .iter()
                .find(|source| is_in_kms(&master) && is_in_kms(&source.master))
        };
        let same = configured.iter().find(|source| source.master == master);
        if let Some(access) = same.or_else(in_same_service).map(|source| source.access.clone()) {
            return Ok(KeySource { master, access });
        }
    }
    refuse!(
        NOT_ACCESSIBLE,
        "KmsKeyId must be the default master key, the master key of a cluster, or another KMS key if one of those is in KMS."
    )
}
