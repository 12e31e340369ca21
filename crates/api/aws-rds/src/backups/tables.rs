//! The records of snapshots and retained backups, which outlive their clusters.

use anyhow::Result;
use api_service::{Host, refuse};
use cluster_records::api_keys;
use cluster_records::place;
use control_api::backups::{Snapshot, Span};
use control_api::encryption::MasterKeyOptions;
use control_api::engine::EngineName;
use control_api::time::Time;
use daemon_clients::keys;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::configuration::engine_versions;
use crate::encryption::kms_key_id;
use crate::master_user;
use crate::model::backup_tasks::StoredUrl;
use crate::model::db_cluster::DbCluster;
use crate::model::store::Table;
use crate::model::{names, zones};

/// The most backups that deleted clusters can leave.
const RETAINED_BACKUPS_MAX: usize = 1000;

/// By their identifiers.
pub(super) const SNAPSHOTS: Table<SnapshotRecord> = Table::new(api_keys::SNAPSHOTS);
/// The deleted snapshots that their repositories may still have, by unique IDs.
pub(super) const DISPOSALS: Table<(Place, Owner)> = Table::new("api/rds/deleted-snapshots/");
/// By the resource IDs of their clusters.
pub(super) const RETAINED: Table<AutomatedBackup> = Table::new("api/rds/retained-backups/");

/// The cluster that was backed up. It is not `Debug`, because it may hold a password.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) cluster: String,
    pub(crate) resource_id: String,
    pub(crate) engine: EngineName,
    pub(crate) engine_version: Option<String>,
    pub(crate) master_username: String,
    pub(crate) database_name: Option<String>,
    /// The master password, if the master user is Borealis's own administrator.
    pub(crate) administrator_password: Option<String>,
    #[serde(default)]
    pub(super) has_iam_authentication: bool,
    pub(super) owner: Owner,
    pub(super) port: Option<u16>,
    pub(super) created_at: Option<Time>,
    /// The master key of the snapshot or the backup, if it is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) master_key: Option<String>,
}

/// The directory that may delete from a repository. A copy of a directory inherits the records, but not this right.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Owner {
    Directory(place::Place),
    /// A copy of one of several hosts does not start beside its original.
    Hosts,
    #[default]
    Unknown,
}

/// A Borealis snapshot.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) url: StoredUrl,
    pub(crate) name: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SnapshotRecord {
    /// A later snapshot with the same identifier has another ID.
    pub(super) id: String,
    pub(crate) origin: Origin,
    pub(super) status: SnapshotStatus,
    /// It is chosen before the snapshot is taken.
    pub(super) place: Option<Place>,
    pub(super) at: Time,
    pub(super) bytes: u64,
    /// The identifier and the place of the original, if this is a copy.
    pub(super) copy_of: Option<(String, Place)>,
    /// The master key under which a copy is to be re-encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copy_key: Option<MasterKeyOptions>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum SnapshotStatus {
    Creating,
    Copying,
    Available,
    Failed,
    Deleted,
}

/// The restorable times in a repository.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct AutomatedBackup {
    pub(crate) origin: Origin,
    pub(crate) url: StoredUrl,
    pub(super) retention_days: u64,
    pub(super) window: Option<Span>,
    pub(super) bytes: u64,
    /// When they are deleted, if the cluster is gone by then.
    pub(super) expires_at: Option<Time>,
}

impl Owner {
    pub(super) fn this(host: &Host) -> Result<Owner> {
        Ok(match host.home.hosts_file().try_exists()? {
            true => Owner::Hosts,
            false => Owner::Directory(place::Place::of(host.home.directory())?),
        })
    }

    /// Whether this directory may delete from the repository. Each copy of a directory has its own `DIR/backups`.
    pub(super) fn permits(self, host: &Host, url: &StoredUrl) -> Result<bool> {
        Ok(match self {
            _ if url.is_local() && !host.home.backups_folder().is_symlink() => true,
            Owner::Directory(owner) => owner.is_same_file(&place::Place::of(host.home.directory())?),
            Owner::Hosts => true,
            Owner::Unknown => false,
        })
    }
}

impl Origin {
    pub(crate) fn of(host: &Host, cluster: &DbCluster) -> Result<Origin> {
        let record = &cluster.record;
        let administrator = cluster
            .ready_layout()
            .map(|layout| layout.administrator())
            .transpose()?;
        let is_administrator = administrator.as_deref() == Some(master_user::name(record));
        let layout = cluster.ready_layout().filter(|_| is_administrator);
        Ok(Origin {
            cluster: cluster.name.clone(),
            resource_id: record.resource_id.clone(),
            engine: record.engine,
            engine_version: engine_versions::of(host, cluster)?,
            master_username: master_user::name(record).to_owned(),
            database_name: record.database_name.clone(),
            administrator_password: layout.map(|layout| layout.password()).transpose()?,
            has_iam_authentication: crate::iam::is_enabled(host, cluster)?,
            owner: Owner::this(host)?,
            port: cluster.port(),
            created_at: record.created_at,
            master_key: match cluster.ready_layout() {
                Some(layout) => keys::master_key(layout)?.map(String::from),
                None => record.requested_key.clone().map(|requested| requested.key),
            },
        })
    }

    /// Takes the master key from the repository, in which a snapshot may be re-encrypted at any time.
    pub(super) fn note_encryption(&mut self, snapshot: &Snapshot) {
        self.master_key = snapshot.master_key.clone().filter(|_| snapshot.is_encrypted);
    }

    /// The members that snapshots and automated backups share.
    pub(super) fn describe(&self, host: &Host, bytes: u64) -> Value {
        json!({
            "AllocatedStorage": bytes.div_ceil(1 << 30),
            "AvailabilityZones": zones::all(host),
            "ClusterCreateTime": self.created_at,
            "DBClusterIdentifier": self.cluster,
            "DbClusterResourceId": self.resource_id,
            "Engine": names::engine_name(self.engine),
            "EngineMode": "provisioned",
            "EngineVersion": self.engine_version,
            "IAMDatabaseAuthenticationEnabled": self.has_iam_authentication,
            "KmsKeyId": self.master_key.as_deref().map(kms_key_id),
            "MasterUsername": self.master_username,
            "Port": self.port,
            "StorageEncrypted": self.master_key.is_some(),
        })
    }
}

impl SnapshotRecord {
    /// A snapshot that is about to be taken.
    pub(super) fn creating(id: &str, origin: Origin) -> SnapshotRecord {
        SnapshotRecord {
            id: id.to_owned(),
            origin,
            status: SnapshotStatus::Creating,
            place: None,
            at: Time::now(),
            bytes: 0,
            copy_of: None,
            copy_key: None,
        }
    }

    /// Where it is, if it can be read.
    pub(crate) fn available_place(&self) -> Option<&Place> {
        self.place.as_ref().filter(|_| self.status == SnapshotStatus::Available)
    }

    /// Replaces the stored version of this snapshot, unless it was deleted meanwhile.
    pub(super) fn save(&self, host: &Host, identifier: &str) -> Result<()> {
        SNAPSHOTS.update(host, identifier, |stored| {
            if let Some(stored) = stored.as_mut().filter(|stored| stored.id == self.id) {
                *stored = self.clone();
            }
            Ok(())
        })
    }
}

impl AutomatedBackup {
    pub(super) fn has_expired(&self) -> bool {
        self.expires_at.is_some_and(|at| at <= Time::now())
    }
}

/// Refuses the deletion of a cluster whose backup could not be recorded.
pub(super) fn require_room_to_retain(host: &Host) -> Result<()> {
    if RETAINED_BACKUPS_MAX <= RETAINED.list(host)?.len() {
        refuse!(
            "DBClusterAutomatedBackupQuotaExceededFault",
            "{RETAINED_BACKUPS_MAX} automated backups are retained already."
        );
    }
    Ok(())
}
