//! Gives a restored cluster the configuration that its backup describes, through the operations that an operator would use.
//!
//! Invariants:
//! - Every step can be repeated.
//! - A step that fails costs only its own part, and is reported. The data is restored in any case.

use std::collections::BTreeMap;

use anyhow::Result;
use cluster_config::description::{ApiRecords, Description, Endpoint, Instance, described_instances};
use cluster_records::layout::{Cluster, Layout};
use control_api::Error;
use control_api::clusters::{ChangeTags, Resource, RestoreCluster, SetDeletionProtection};
use control_api::hosts::{Activation, GetConfig, Scope, SetConfig, Setting, SettingKey};
use control_api::instances::{AddEndpoint, AddReader, EndpointKind, NameInstance, RestartDaemons, SetPromotionTier};
use control_api::parameters::{ChangeParameters, SetInstanceClass};
use control_api::scaling::{SetAutoscaling, SetCapacity};
use serde::{Deserialize, Serialize};

use super::backup_state::BackupState;
use crate::context::{Change, Context, Query};

const NEVER_RESTORED: &str = "access keys, other secrets, alarms, event subscriptions, security groups, proxies, \
    and registered models, functions and buckets";

/// These suit only the old machine, or decide who can reach the new one.
const OF_THE_MACHINE: [SettingKey; 12] = [
    SettingKey::Listen,
    SettingKey::Advertise,
    SettingKey::Allow,
    SettingKey::RequireTls,
    SettingKey::EndpointAddresses,
    SettingKey::EndpointRange,
    SettingKey::EndpointDomain,
    SettingKey::ApiPort,
    SettingKey::ApiRemote,
    SettingKey::InstanceMemory,
    SettingKey::Cgroup,
    SettingKey::Isolation,
];

/// What a new cluster is to get.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Reconfiguration {
    pub(super) description: Description,
    pub(super) extent: Extent,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Extent {
    /// The description has only the master user.
    MasterUser,
    /// The directory has other clusters, and keeps the settings that they share.
    Cluster,
    Directory,
}

struct Run<'a> {
    context: &'a Context<'a>,
    layout: &'a Layout,
    /// What the cluster does not get, in words.
    omitted: Vec<String>,
    /// The daemons that have to restart. `None` stands for all instances.
    restarts: Vec<Option<&'static str>>,
}

impl Reconfiguration {
    pub(super) fn of_master_user(records: &ApiRecords) -> Reconfiguration {
        Reconfiguration {
            description: Description::of_master_user(records),
            extent: Extent::MasterUser,
        }
    }

    /// For an additional cluster.
    pub(super) fn of_restore(context: &Context<'_>, request: &RestoreCluster, state: &BackupState) -> Option<Self> {
        if request.with_configuration {
            let (description, extent) = (state.description_or_warning(context)?, Extent::Cluster);
            return Some(Reconfiguration { description, extent });
        }
        Some(Reconfiguration::of_master_user(&state.description().ok()?.api_records))
    }

    /// Changes a cluster whose writer answers, and reports what it has not brought back.
    pub(super) fn apply(&self, context: &Context<'_>, layout: &Layout) -> Result<()> {
        let context = &Context {
            cluster: Some(layout.name()),
            idempotency_key: None,
            ..*context
        };
        let mut run = Run {
            context,
            layout,
            omitted: Vec::new(),
            restarts: Vec::new(),
        };
        // The operations start runtimes of their own, and the caller may be in one.
        std::thread::scope(|scope| scope.spawn(|| self.run(&mut run)).join()).expect("an operation does not panic")?;
        if self.extent != Extent::MasterUser {
            run.omitted.push(NEVER_RESTORED.to_owned());
        }
        if !run.omitted.is_empty() {
            context.note(format!("not taken from the backup: {}", run.omitted.join("; ")));
        }
        Ok(())
    }

    fn run(&self, run: &mut Run<'_>) -> Result<()> {
        let (described, layout) = (&self.description, run.layout);
        for setting in &described.settings {
            run.set(setting, self.extent);
        }
        if let range @ Some(_) = described.scaling.capacity {
            run.change("the capacity range", SetCapacity { range });
        }
        let names = run.add_instances(&described.instances)?;
        for endpoint in &described.endpoints {
            run.add_endpoint(endpoint, &described.instances, &names)?;
        }
        for name in std::mem::take(&mut run.restarts) {
            let name = name.map(str::to_owned);
            run.change("the restart that applies the settings", RestartDaemons { name });
        }
        match described.api_records.restore(layout) {
            Ok(omitted) => run.omitted.extend(omitted),
            Err(error) => run.fail("the records of the API", error),
        }
        if let policy @ Some(_) = described.scaling.readers {
            run.change("the autoscaling policy", SetAutoscaling { policy });
        }
        if let Some(schedule) = described.password_schedule {
            run.change("the password's schedule", schedule);
        }
        run.tag(Resource::Cluster, &described.tags);
        if described.has_deletion_protection {
            let (name, is_enabled) = (layout.name().to_owned(), true);
            run.change("the deletion protection", SetDeletionProtection { name, is_enabled });
        }
        let cluster = Cluster::load(layout)?;
        let name = described.name.as_ref().filter(|name| *name != layout.name());
        let port = described.port.filter(|port| *port != cluster.port);
        run.omitted.extend(name.map(|name| format!("the name {name}")));
        run.omitted.extend(port.map(|port| format!("the port {port}")));
        if described.has_several_writers && !cluster.has_several_writers() {
            run.omitted.push("the further writers".to_owned());
        }
        Ok(())
    }
}

impl Run<'_> {
    fn change<C: Change>(&mut self, part: &str, change: C) -> Option<C::Output> {
        change.apply(self.context).map_err(|error| self.fail(part, error)).ok()
    }

    fn fail(&mut self, part: &str, error: anyhow::Error) {
        self.context
            .warn(format!("{part} is not restored: {}", Error::from(error).message));
        self.omitted.push(part.to_owned());
    }

    fn restart(&mut self, name: Option<&'static str>) {
        if !self.restarts.contains(&name) {
            self.restarts.push(name);
        }
    }

    fn set(&mut self, setting: &Setting, extent: Extent) {
        let (key, definition) = (setting.key(), setting.key().definition());
        let part = format!(
            "the setting {} = {}",
            definition.key,
            serde_json::json!(setting)["value"]
        );
        // A setting of the host belongs to no cluster.
        let context = &Context {
            cluster: self.context.cluster.filter(|_| definition.scope == Scope::Cluster),
            ..*self.context
        };
        if OF_THE_MACHINE.contains(&key) || (definition.scope == Scope::Host && extent != Extent::Directory) {
            let is_equal = GetConfig { key }
                .run(context)
                .is_ok_and(|entry| entry.setting == *setting);
            return self.omitted.extend((!is_equal).then_some(part));
        }
        let setting = setting.clone();
        match (SetConfig { setting }).apply(context).map(|entry| entry.takes_effect) {
            Ok(Activation::InstanceRestart) => self.restart(None),
            Ok(Activation::ProxyRestart) => self.restart(Some("proxy")),
            Ok(Activation::ApiRestart) => self.restart(Some("api")),
            Ok(Activation::Immediately | Activation::NextStart) => {}
            Err(error) => self.fail(&part, error),
        }
    }

    /// Returns the names that the described instances have now, as far as they exist.
    fn add_instances(&mut self, described: &[Instance]) -> Result<Vec<String>> {
        let names = |layout| {
            let cluster = Cluster::load(layout)?;
            anyhow::Ok(Vec::from_iter(
                described_instances(&cluster).map(|entry| entry.name.clone()),
            ))
        };
        for instance in described.iter().skip(names(self.layout)?.len()) {
            self.change(
                &format!("the reader {}", instance.name),
                AddReader { tier: None, host: None },
            );
        }
        let names = names(self.layout)?;
        for (name, instance) in names.iter().zip(described) {
            let part = |what: &str| format!("the {what} of {}", instance.name);
            if instance.identifier.is_some() {
                let (name, identifier) = (name.clone(), instance.identifier.clone());
                self.change(&part("identifier"), NameInstance { name, identifier });
            }
            if let Some(tier) = instance.tier {
                let name = name.clone();
                self.change(&part("promotion tier"), SetPromotionTier { name, tier });
            }
            if instance.class.is_some() {
                let (instance, class) = (name.clone(), instance.class.clone());
                self.change(&part("class"), SetInstanceClass { instance, class });
                self.restart(None);
            }
            if !instance.parameters.is_empty() {
                let change = ChangeParameters {
                    instance: Some(name.clone()),
                    set: instance.parameters.clone(),
                    reset: Vec::new(),
                };
                let changed = self.change(&part("parameters"), change);
                if changed.is_some_and(|changed| changed.pending_restart.values().any(|names| !names.is_empty())) {
                    self.restart(None);
                }
            }
            self.tag(Resource::Instance(name.clone()), &instance.tags);
        }
        Ok(names)
    }

    fn add_endpoint(&mut self, endpoint: &Endpoint, described: &[Instance], names: &[String]) -> Result<()> {
        // An instance with an identifier has got its endpoint with that.
        let is_named = |one: &Instance| one.identifier.is_some() && endpoint.instances.contains(&one.name);
        if endpoint.kind == EndpointKind::Instance && described.iter().any(is_named) {
            return Ok(());
        }
        if Cluster::load(self.layout)?
            .endpoints
            .iter()
            .all(|entry| entry.name != endpoint.name)
        {
            let members = described
                .iter()
                .zip(names)
                .filter(|(old, _)| endpoint.instances.contains(&old.name));
            let request = AddEndpoint {
                name: endpoint.name.clone(),
                instances: members.map(|(_, name)| name.clone()).collect(),
                is_exclusion: endpoint.is_exclusion,
                kind: endpoint.kind,
            };
            if self
                .change(&format!("the endpoint {}", endpoint.name), request)
                .is_none()
            {
                return Ok(());
            }
        }
        self.tag(Resource::Endpoint(endpoint.name.clone()), &endpoint.tags);
        Ok(())
    }

    fn tag(&mut self, resource: Resource, tags: &BTreeMap<String, String>) {
        if !tags.is_empty() {
            let (set, remove) = (tags.clone(), Vec::new());
            self.change("a set of tags", ChangeTags { resource, set, remove });
        }
    }
}
