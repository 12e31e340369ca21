//! What a backup says about its cluster, apart from the data and the settings files.
//!
//! Invariant: a description has no secret in plain text, so it may be in an unencrypted backup, a shared snapshot or a job.

mod api_records;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use cluster_records::layout::{Cluster, EndpointEntry, InstanceEntry, Layout, Selection};
use cluster_records::restrictions::Restrictions;
use control_api::hosts::{INHERIT, Setting, SettingKey};
use control_api::instances::{EndpointKind, SetPasswordSchedule};
use control_api::parameters::Parameters;
use control_api::scaling::ScalingSettings;
use control_api::time::Time;
use serde::{Deserialize, Serialize};

use crate::stored_settings::Stored;
use crate::{autoscaling, parameters, passwords};
pub use api_records::ApiRecords;

/// Its name among the settings files of a backup. No file can have this name.
pub const ENTRY: &str = "/dev/null/description";

/// One cluster. Unknown fields are ignored, and missing ones have their defaults.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    /// Its name.
    pub name: Option<String>,
    /// The port of its cluster endpoint.
    pub port: Option<u16>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// It cannot be removed.
    pub has_deletion_protection: bool,
    /// It has further writers, which are not described.
    pub has_several_writers: bool,
    /// The values of `borealis config` that differ from their defaults, also those of its host.
    pub settings: Vec<Setting>,
    /// Its capacity range and its autoscaling policy.
    pub scaling: ScalingSettings,
    /// When the administrator's password is rotated.
    pub password_schedule: Option<SetPasswordSchedule>,
    /// The writer, and then the readers that autoscaling has not added.
    pub instances: Vec<Instance>,
    /// Its custom endpoints.
    pub endpoints: Vec<Endpoint>,
    /// What the RDS API knows about it.
    pub api_records: ApiRecords,
}

/// An instance of a described cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Instance {
    /// Its name, by which endpoints refer to it.
    pub name: String,
    /// Its identifier, if the AWS API has given it one.
    pub identifier: Option<String>,
    /// Its promotion tier, if one was named.
    pub tier: Option<u8>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Its instance class.
    pub class: Option<String>,
    /// Its own managed parameters.
    pub parameters: Parameters,
}

/// A custom endpoint of a described cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// Its name.
    pub name: String,
    /// The instances that it names.
    pub instances: Vec<String>,
    /// It leads to all other instances.
    pub is_exclusion: bool,
    /// The roles in which its instances take clients.
    pub kind: EndpointKind,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
}

impl Description {
    /// Describes a cluster as it is now. [`ApiRecords`] leaves snapshots and the secret to its other functions.
    pub fn of(layout: &Layout, retention_seconds: Option<u64>) -> Result<Description> {
        let cluster = Cluster::load(layout)?;
        let (defaults, mut settings) = (Stored::defaults()?, Vec::new());
        for key in SettingKey::ALL.iter().copied() {
            let mut stored = Stored::load(layout, &cluster, key)?;
            stored.retention_seconds = retention_seconds.unwrap_or(defaults.retention_seconds);
            settings.extend(Some(stored.setting(key)).filter(|setting| *setting != defaults.setting(key)));
        }
        let schedule = passwords::schedule(layout)?.describe(String::new(), Time::now());
        Ok(Description {
            name: Some(layout.name().to_owned()),
            port: Some(cluster.port),
            tags: cluster.identity.tags.clone(),
            has_deletion_protection: cluster.has_deletion_protection,
            has_several_writers: cluster.has_several_writers(),
            settings,
            scaling: cluster.scaling,
            password_schedule: schedule.every_seconds.map(|_| SetPasswordSchedule {
                every_seconds: schedule.every_seconds,
                grace_seconds: Some(schedule.grace_seconds),
            }),
            instances: described_instances(&cluster)
                .map(|entry| instance(layout, &cluster, entry))
                .collect::<Result<_>>()?,
            endpoints: cluster.endpoints.iter().map(endpoint).collect(),
            api_records: ApiRecords::of(layout, &cluster)?,
        })
    }

    /// The description among a backup's settings files. Earlier releases stored none.
    pub fn in_backup(files: &[(String, Vec<u8>)]) -> Result<Option<Description>> {
        let entry = files.iter().find(|(name, _)| name == ENTRY);
        entry
            .map(|(_, text)| serde_json::from_slice(text).context("the backup's description of its cluster"))
            .transpose()
    }

    /// Who may connect to it.
    pub fn restrictions(&self) -> Result<Restrictions> {
        let mut restrictions = Restrictions::default();
        for setting in &self.settings {
            match setting {
                Setting::EndpointAllow(list) if list.iter().all(|network| network != INHERIT) => {
                    let networks = list.iter().map(|network| network.parse()).collect::<Result<_, _>>();
                    restrictions.networks = Some(networks.context("the backup's endpoint-allow")?);
                }
                Setting::PublicAccess(is_public) => restrictions.is_private = !is_public,
                Setting::IamAuthentication(is_on) => restrictions.refuses_tokens = !is_on,
                _ => {}
            }
        }
        Ok(restrictions)
    }

    /// What every copy of the data inherits: the names of the master user and of its database.
    pub fn of_master_user(api_records: &ApiRecords) -> Description {
        Description {
            api_records: api_records.of_master_user(),
            ..Description::default()
        }
    }
}

/// The instances that a description has, in its order.
pub fn described_instances(cluster: &Cluster) -> impl Iterator<Item = &InstanceEntry> {
    let is_permanent = |entry: &&InstanceEntry| cluster.is_reader(entry) && !autoscaling::is_added(entry);
    cluster
        .writer()
        .into_iter()
        .chain(cluster.readers().filter(is_permanent))
}

fn instance(layout: &Layout, cluster: &Cluster, entry: &InstanceEntry) -> Result<Instance> {
    let managed = parameters::read(layout, cluster.engine, Some(&entry.name))?;
    Ok(Instance {
        name: entry.name.clone(),
        identifier: entry.identifier.clone(),
        tier: entry.tier,
        tags: entry.identity.tags.clone(),
        class: managed.class,
        parameters: managed.parameters,
    })
}

fn endpoint(entry: &EndpointEntry) -> Endpoint {
    let (Selection::Only(instances) | Selection::Except(instances)) = &entry.members;
    Endpoint {
        name: entry.name.clone(),
        instances: instances.clone(),
        is_exclusion: matches!(entry.members, Selection::Except(_)),
        kind: entry.kind,
        tags: entry.identity.tags.clone(),
    }
}
