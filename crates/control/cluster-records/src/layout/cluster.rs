//! A cluster's file, `cluster.json`.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use anyhow::{Context, Result};
use control_api::clusters::{ChangeTags, Resource};
use control_api::engine::EngineName;
use control_api::instances::{EndpointKind, ProxyEndpoint, TIER_MAX};
use control_api::scaling::ScalingSettings;
use control_api::{error, fail, require};
use serde::{Deserialize, Serialize};

use super::{Additional, ENCRYPTED_FORMAT_VERSION, FORMAT_VERSION_MIN, Layout, write_atomically};
use crate::engine_name::Series;
use crate::identity::Identity;
use crate::network::{Alias, AllowList};
use crate::place::Place;

/// `DIR/cluster.json`: what the cluster is made of.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// [`FORMAT_VERSION`](super::FORMAT_VERSION).
    pub format_version: u32,
    /// The identity that all clusters of the directory show to the storage nodes.
    pub cluster: String,
    /// Its id and tags.
    #[serde(default)]
    pub identity: Identity,
    /// The generation of the desired state that this file renders.
    #[serde(default)]
    pub generation: u64,
    /// The cluster of the top directory was removed. The file only describes the host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_vacant: bool,
    /// It cannot be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_deletion_protection: bool,
    /// What it runs.
    #[serde(default, skip_serializing_if = "EngineName::is_usual")]
    pub engine: EngineName,
    /// See [`Series::stored`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub major: Option<Series>,
    /// Whether several of its instances write.
    #[serde(default, skip_serializing_if = "WriterMode::is_single")]
    pub writers: WriterMode,
    /// Port of the cluster endpoint.
    pub port: u16,
    /// The storage nodes.
    pub storage: Vec<StorageEntry>,
    /// The instances, oldest first.
    pub instances: Vec<InstanceEntry>,
    /// New instances that are prepared to replace the writer, at most one for each host. None runs until the metadata store names it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub successors: Vec<InstanceEntry>,
    /// Port of the reader endpoint, from the first reader on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader_port: Option<u16>,
    /// Endpoints that people have named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<EndpointEntry>,
    /// The networks whose clients the endpoints admit.
    #[serde(default, skip_serializing_if = "AllowList::is_default")]
    pub allow: AllowList,
    /// How clients reach it at its own addresses.
    #[serde(default, skip_serializing_if = "Exposure::is_default")]
    pub exposure: Exposure,
    /// How it follows its load.
    #[serde(default, skip_serializing_if = "ScalingSettings::is_default")]
    pub scaling: ScalingSettings,
    /// What is to stay down until it is started by name.
    pub stopped: Vec<String>,
    /// Where each daemon tells its metrics, by its name: a loopback address and port. The agent chooses one for each daemon that has none.
    #[serde(default)]
    pub metrics: BTreeMap<String, String>,
    /// Where ports of daemons are chosen; if nobody says, anywhere that no outgoing connection gets one by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Ports>,
    /// The directory, as it was when the cluster was started last: a copy is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// It runs no PostgreSQL and has no endpoints until `cluster start`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopped: bool,
    /// What only additional clusters have. Their storage nodes are the first cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub further: Option<Additional>,
    /// Where it was loaded from.
    #[serde(skip)]
    pub layout: Option<Layout>,
}

/// How many volumes have a cluster's commits.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WriterMode {
    /// It has one writer and one volume.
    #[default]
    Single,
    /// All instances write, each to a volume of its own.
    Several,
    /// It has one writer again, which may not have the commits of the other volumes yet.
    Merging,
}

impl WriterMode {
    /// Whether the cluster has one writer.
    pub fn is_single(&self) -> bool {
        *self == WriterMode::Single
    }
}

/// The settings of a cluster's own addresses ([`crate::addresses`]).
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Exposure {
    /// A further port at these addresses. Other clusters may have the same one.
    pub port: Option<u16>,
    /// Only clients in the private address ranges are admitted.
    pub is_private: bool,
    /// The endpoints of the DB proxies that lead here.
    pub proxies: Vec<ProxyEntry>,
}

impl Exposure {
    /// Whether files leave it out.
    pub fn is_default(&self) -> bool {
        *self == Exposure::default()
    }
}

/// An endpoint of a DB proxy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProxyEntry {
    /// Its own port, by which the hosts know it.
    pub port: u16,
    /// Where it leads, and whom it admits.
    pub definition: ProxyEndpoint,
}

/// A range of ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ports {
    /// The lowest.
    pub first: u16,
    /// The highest, not below the first.
    pub last: u16,
}

/// A storage node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageEntry {
    /// Such as `storage-1`.
    pub name: String,
    /// `a`, `b` or `c`.
    pub zone: String,
    /// Its port on its host's loopback address.
    pub port: u16,
    /// Its host, unless that is the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The directory that `--disk` has named. Nodes of one host with the same value share a disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
}

/// An instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InstanceEntry {
    /// Its id and tags.
    #[serde(default)]
    pub identity: Identity,
    /// Such as `instance-1`. Its files and its daemon have this name.
    pub name: String,
    /// What the AWS API has called it. Users see this name, and may use either.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identifier: Option<String>,
    /// Port of its PostgreSQL.
    pub port: u16,
    /// Another instance is the writer now: it is not started again.
    pub retired: bool,
    /// It follows the writer. With several writers, it is one but the first ([`Cluster::is_reader`]).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reader: bool,
    /// Readers of lower tiers become the writer first; [`USUAL_TIER`] if none was named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier: Option<u8>,
    /// Autoscaling removes it once its sessions have left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_draining: bool,
    /// Its host, unless that is the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

impl InstanceEntry {
    /// Whether it is draining, and no failover has promoted it since.
    pub fn is_departing(&self) -> bool {
        self.reader && self.is_draining
    }

    /// The name that its instance endpoint is created with.
    pub fn endpoint_name(&self) -> String {
        format!("instance-{}", self.identity.lineage())
    }
}

/// The promotion tier of an instance for which none was named.
pub const USUAL_TIER: u8 = 1;
/// Endpoints that people may name.
pub const ENDPOINTS_MAX: usize = 32;

/// A custom endpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointEntry {
    /// Its id and tags.
    #[serde(default)]
    pub identity: Identity,
    /// As its maker called it.
    pub name: String,
    /// Its port.
    pub port: u16,
    /// Who takes its clients.
    pub members: Selection,
    /// In which roles they do.
    #[serde(default, skip_serializing_if = "EndpointKind::is_default")]
    pub kind: EndpointKind,
    /// See [`Cluster::aliases`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<Alias>,
}

impl EndpointEntry {
    /// Whether this instance takes its clients in its present role.
    pub fn includes(&self, instance: &InstanceEntry) -> bool {
        !instance.retired && self.members.has(&instance.name) && (instance.reader || self.kind != EndpointKind::Reader)
    }
}

/// Some of the instances, in whichever role they are.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Selection {
    /// These.
    Only(Vec<String>),
    /// All others, also those that are added later.
    Except(Vec<String>),
}

impl Selection {
    /// Whether an instance is among them.
    pub fn has(&self, name: &String) -> bool {
        match self {
            Selection::Only(names) => names.contains(name),
            Selection::Except(names) => !names.contains(name),
        }
    }

    /// The instances that it names.
    pub fn names(&mut self) -> &mut Vec<String> {
        let (Selection::Only(names) | Selection::Except(names)) = self;
        names
    }
}

impl Cluster {
    /// Reads it; an error that says what to do if there is none, or one of another build.
    pub fn load(layout: &Layout) -> Result<Cluster> {
        let Some(cluster) = Cluster::load_if_present(layout)? else {
            fail!(NotFound, "there is no cluster in {}", layout.directory().display();
                "`borealis up` creates one; --dir names another directory");
        };
        Ok(cluster)
    }

    /// Returns `None` if the folder has no cluster file, as while its cluster is being created or removed.
    pub(super) fn load_if_present(layout: &Layout) -> Result<Option<Cluster>> {
        let path = layout.cluster_file();
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(layout.of_somebody_else().into()),
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        };
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }
        let Version { format_version } = serde_json::from_str(&text)
            .with_context(|| error!(InvalidConfiguration, "{} cannot be understood", path.display()))?;
        if !(FORMAT_VERSION_MIN..=ENCRYPTED_FORMAT_VERSION).contains(&format_version) {
            fail!(Unsupported, "{} has format version {format_version}, this build reads versions {FORMAT_VERSION_MIN} to {ENCRYPTED_FORMAT_VERSION}", layout.directory().display();
                "start it with the build that made it, which can move the data with pg_dump; --dir names another directory for a new cluster");
        }
        let cluster = serde_json::from_str(&text)
            .with_context(|| error!(InvalidConfiguration, "{} cannot be understood", path.display()))?;
        let layout = Some(layout.clone());
        Ok(Some(Cluster { layout, ..cluster }))
    }

    /// Writes it.
    pub fn store(&self, layout: &Layout) -> Result<()> {
        write_atomically(&layout.cluster_file(), &serde_json::to_vec_pretty(self)?)
    }

    /// Its engine and major version.
    pub fn series(&self) -> Series {
        Series::new(self.engine, self.major)
    }

    /// The writer, or the first of several.
    pub fn writer(&self) -> Option<&InstanceEntry> {
        self.instances
            .iter()
            .rev()
            .find(|instance| !instance.retired && !instance.reader)
    }

    /// The readers, or with several writers all but the first, which are placed and supervised in the same way.
    pub fn readers(&self) -> impl Iterator<Item = &InstanceEntry> {
        self.instances.iter().filter(|instance| instance.reader)
    }

    /// Makes a reader or a successor the writer. The previous writer becomes a reader in the first case, and is removed in the
    /// second. Returns `false`, and changes nothing, if the cluster has no such instance.
    pub fn set_writer(&mut self, name: &str) -> bool {
        let previous = self.writer().map(|writer| writer.name.clone());
        if previous.as_deref() == Some(name) {
            return true;
        }
        if self.readers().any(|reader| reader.name == name) {
            for instance in self.instances.iter_mut().filter(|one| !one.retired) {
                instance.reader = instance.name != name;
            }
        } else if let Some(successor) = self.successors.iter().find(|one| one.name == name).cloned() {
            if let Some(previous) = &previous {
                self.pass_endpoints(previous, name);
                self.forget_instance(previous);
            }
            self.instances.push(successor);
        } else {
            return false;
        }
        self.successors.clear();
        true
    }

    /// Gives a writer's place in the custom endpoints to the new instance that replaces it.
    pub fn pass_endpoints(&mut self, previous: &str, successor: &str) {
        let names = self.endpoints.iter_mut().flat_map(|entry| entry.members.names());
        names
            .filter(|name| *name == previous)
            .for_each(|name| successor.clone_into(name));
    }

    /// The custom endpoints with their aliases. Instance endpoints have none, and those of earlier releases are numbered in order.
    pub fn aliases(&self) -> impl Iterator<Item = (&EndpointEntry, Alias)> {
        let custom = self
            .endpoints
            .iter()
            .filter(|entry| entry.kind != EndpointKind::Instance);
        custom
            .zip(Alias::all().skip(1))
            .map(|(entry, by_order)| (entry, entry.alias.unwrap_or(by_order)))
    }

    /// The lowest alias that no endpoint has.
    pub fn free_alias(&self) -> Option<Alias> {
        Alias::all()
            .skip(1)
            .find(|alias| self.aliases().all(|(_, used)| used != *alias))
    }

    /// Removes a custom endpoint. The others keep their aliases.
    pub fn remove_endpoint(&mut self, name: &str) {
        let aliases = BTreeMap::from_iter(self.aliases().map(|(entry, alias)| (entry.name.clone(), alias)));
        self.endpoints.retain(|entry| entry.name != name);
        for entry in &mut self.endpoints {
            entry.alias = aliases.get(&entry.name).copied();
        }
    }

    /// Removes an instance, and every mention of it.
    pub fn forget_instance(&mut self, name: &str) {
        self.instances.retain(|instance| instance.name != name);
        self.metrics.remove(name);
        self.endpoints
            .retain(|entry| entry.kind != EndpointKind::Instance || !entry.members.has(&name.to_owned()));
        let lists = self.endpoints.iter_mut().map(|endpoint| endpoint.members.names());
        for names in lists.chain([&mut self.stopped]) {
            names.retain(|listed| listed != name);
        }
    }

    /// Changes the tags of one resource, and returns all that it has. After an error the caller has to discard the cluster.
    pub fn change_tags(&mut self, change: &ChangeTags) -> Result<BTreeMap<String, String>> {
        let identity = self.identity_of(&change.resource)?;
        identity.change_tags(change)?;
        Ok(identity.tags.clone())
    }

    /// The instance with this name, or else the one that the AWS API knows by it.
    pub fn instance_called(&self, called: &str) -> Option<&InstanceEntry> {
        let mut present = self.instances.iter().filter(|one| !one.retired);
        let named = present.clone().find(|one| one.name == called);
        named.or_else(|| present.find(|one| self.identifier_of(one).eq_ignore_ascii_case(called)))
    }

    /// An instance's identifier in the AWS API.
    pub fn identifier_of(&self, instance: &InstanceEntry) -> String {
        let default = || format!("{}-{}", self.name(), instance.name);
        instance.identifier.clone().unwrap_or_else(default)
    }

    /// The cluster's name.
    pub fn name(&self) -> &str {
        self.further.as_ref().map_or(super::FIRST_NAME, |further| &further.name)
    }

    /// The endpoint that belongs to an instance, if it has one.
    pub fn instance_endpoint(&self, instance: &InstanceEntry) -> Option<&EndpointEntry> {
        let mut entries = self.endpoints.iter();
        entries.find(|entry| entry.kind == EndpointKind::Instance && entry.includes(instance))
    }

    /// Changes the promotion tier of an instance in either role.
    pub fn set_tier(&mut self, name: &str, tier: u8) -> Result<()> {
        require!(
            tier <= TIER_MAX,
            InvalidArgument,
            "the promotion tiers are 0 to {TIER_MAX}"
        );
        self.instance_mut(name)?.tier = Some(tier);
        Ok(())
    }

    /// The instance of this name.
    pub fn instance_mut(&mut self, name: &str) -> Result<&mut InstanceEntry> {
        let found = self.instances.iter_mut().find(|one| !one.retired && one.name == name);
        found.context(error!(NotFound, "there is no instance {name:?}"; "`borealis status` shows the instances"))
    }

    /// The id and the tags of the cluster, or of one of its instances or endpoints.
    pub fn identity_of(&mut self, resource: &Resource) -> Result<&mut Identity> {
        Ok(match resource {
            Resource::Cluster => &mut self.identity,
            Resource::Instance(name) => &mut self.instance_mut(name)?.identity,
            Resource::Endpoint(name) => {
                let found = self.endpoints.iter_mut().find(|one| one.name == *name);
                let missing =
                    error!(NotFound, "there is no custom endpoint {name:?}"; "`borealis endpoint list` shows them");
                &mut found.context(missing)?.identity
            }
        })
    }

    /// Gives an id to each resource that an earlier release has created. Returns whether there was one.
    pub fn assign_ids(&mut self) -> Result<bool> {
        let instances = self.instances.iter_mut().map(|one| &mut one.identity);
        let endpoints = self.endpoints.iter_mut().map(|one| &mut one.identity);
        let mut is_changed = false;
        for identity in instances.chain(endpoints).chain([&mut self.identity]) {
            if identity.id.is_empty() {
                (*identity, is_changed) = (Identity::new()?, true);
            }
        }
        Ok(is_changed)
    }
}

impl StorageEntry {
    /// Where it listens.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}
