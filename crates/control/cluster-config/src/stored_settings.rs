//! Reads the settings of `borealis config` from the places in which they are stored.

use std::num::NonZeroU64;

use anyhow::Result;
use cluster_records::layout::{Cluster, Exposure, Layout};
use cluster_records::network::{AllowList, Network};
use cluster_records::{iam, validation};
use compute_postgresql::config::InstanceConfig;
use control_api::hosts::{INHERIT, Setting, SettingKey};
use metadata_store::ControlConfig;
use proxy::ProxyConfig;
use volume::retention::WINDOW_USUAL;

use crate::agent_settings::AgentConfig;
use crate::api::ApiConfig;
use crate::capacity::CapacityConfig;
use crate::setup::configuration::{self, HostSettings};

/// The places in which settings are stored.
pub struct Stored {
    /// The agent's file.
    pub agent: AgentConfig,
    api: ApiConfig,
    capacity: CapacityConfig,
    control: ControlConfig,
    /// The settings for remote access.
    pub network: Network,
    allow_list: AllowList,
    exposure: Exposure,
    proxy: ProxyConfig,
    cache_disk_bytes: u64,
    /// The retention period. It is stored with the volume, so the caller reads it.
    pub retention_seconds: u64,
    has_iam_authentication: bool,
}

impl Stored {
    /// The defaults.
    pub fn defaults() -> Result<Stored> {
        Ok(Stored {
            agent: AgentConfig::default(),
            api: ApiConfig::default(),
            capacity: CapacityConfig::default(),
            control: ControlConfig::default(),
            network: Network::default(),
            allow_list: AllowList::default(),
            exposure: Exposure::default(),
            proxy: serde_json::from_str("{}")?,
            cache_disk_bytes: 0,
            retention_seconds: WINDOW_USUAL.as_secs(),
            has_iam_authentication: true,
        })
    }

    /// Reads only the place of this key, so that a damaged file or a stopped daemon does not hide other settings.
    pub fn load(layout: &Layout, cluster: &Cluster, key: SettingKey) -> Result<Stored> {
        let (home, mut stored) = (layout.home(), Stored::defaults()?);
        match key {
            SettingKey::InstanceMemory | SettingKey::Cgroup => stored.capacity = CapacityConfig::load(&home)?,
            SettingKey::ApiPort | SettingKey::ApiRemote => stored.api = ApiConfig::load(&home)?,
            SettingKey::ApiRegion
            | SettingKey::AuditRetention
            | SettingKey::AuditMaxSize
            | SettingKey::GlobalTransferRate
            | SettingKey::FailureTimeout
            | SettingKey::Isolation
            | SettingKey::MysqlServer
            | SettingKey::LogFormat => stored.agent = AgentConfig::load(&home)?,
            SettingKey::ReplaceAfter | SettingKey::Rebalancing => {
                stored.control = configuration::read_optional(&home, "control")?.unwrap_or_default();
            }
            SettingKey::EndpointAllow => stored.allow_list = Cluster::load(layout)?.allow,
            SettingKey::EndpointPort | SettingKey::PublicAccess => stored.exposure = Cluster::load(layout)?.exposure,
            SettingKey::Listen
            | SettingKey::EndpointRange
            | SettingKey::EndpointDomain
            | SettingKey::Advertise
            | SettingKey::Allow
            | SettingKey::EndpointAddresses
            | SettingKey::RequireTls => {
                stored.network = Network::load_for_next_start(home.directory())?;
            }
            SettingKey::Pooling | SettingKey::MaxClientConnections | SettingKey::ReaderFallback => {
                stored.proxy = configuration::read(layout, "proxy")?;
            }
            SettingKey::CacheDisk => {
                let writer = validation::writer(cluster)?;
                stored.cache_disk_bytes = configuration::read::<InstanceConfig>(layout, &writer.name)?.cache_disk_bytes;
            }
            SettingKey::IamAuthentication => {
                stored.has_iam_authentication = iam::is_enabled(&layout.store()?, layout.name(), &cluster.identity.id)?;
            }
            SettingKey::Retention => {}
        }
        Ok(stored)
    }

    /// The value of a key.
    pub fn setting(&self, key: SettingKey) -> Setting {
        match key {
            SettingKey::FailureTimeout => {
                Setting::FailureTimeout(self.agent.failure_timeout_seconds.map(NonZeroU64::get))
            }
            SettingKey::ReplaceAfter => Setting::ReplaceAfter(self.control.replace_after_seconds),
            SettingKey::Rebalancing => Setting::Rebalancing(self.control.heat.is_some()),
            SettingKey::Isolation => Setting::Isolation(self.agent.isolation),
            SettingKey::LogFormat => Setting::LogFormat(self.agent.log_format),
            SettingKey::MysqlServer => Setting::MysqlServer(self.agent.mysql_server),
            SettingKey::AuditRetention => Setting::AuditRetention(self.agent.audit_retention_seconds),
            SettingKey::AuditMaxSize => Setting::AuditMaxSize(self.agent.audit_bytes_max),
            SettingKey::GlobalTransferRate => Setting::GlobalTransferRate(self.agent.transfer_bytes_per_second),
            SettingKey::InstanceMemory => Setting::InstanceMemory(self.capacity.instance_memory_bytes),
            SettingKey::Cgroup => Setting::Cgroup(self.capacity.cgroup.as_ref().map(|path| path.display().to_string())),
            SettingKey::ApiPort => Setting::ApiPort(self.api.port),
            SettingKey::ApiRemote => Setting::ApiRemote(self.api.remote),
            SettingKey::ApiRegion => Setting::ApiRegion(self.agent.api_region.clone()),
            SettingKey::Listen => Setting::Listen(self.network.listen.iter().map(ToString::to_string).collect()),
            SettingKey::Advertise => Setting::Advertise(self.network.advertise.clone()),
            SettingKey::Allow => Setting::Allow(self.network.allow.iter().map(ToString::to_string).collect()),
            SettingKey::EndpointAllow => Setting::EndpointAllow(allowed(&self.allow_list)),
            SettingKey::EndpointAddresses => Setting::EndpointAddresses(
                self.network
                    .endpoint_addresses
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
            ),
            SettingKey::EndpointRange => {
                Setting::EndpointRange(self.network.endpoint_range.map(|range| range.to_string()))
            }
            SettingKey::EndpointDomain => Setting::EndpointDomain(self.network.endpoint_domain.clone()),
            SettingKey::EndpointPort => Setting::EndpointPort(self.exposure.port),
            SettingKey::PublicAccess => Setting::PublicAccess(!self.exposure.is_private),
            SettingKey::RequireTls => Setting::RequireTls(self.network.require_tls),
            SettingKey::IamAuthentication => Setting::IamAuthentication(self.has_iam_authentication),
            SettingKey::Retention => Setting::Retention(self.retention_seconds),
            SettingKey::CacheDisk => Setting::CacheDisk(self.cache_disk_bytes),
            SettingKey::Pooling => Setting::Pooling(self.proxy.pooling),
            SettingKey::MaxClientConnections => Setting::MaxClientConnections(self.proxy.connections_max),
            SettingKey::ReaderFallback => Setting::ReaderFallback(self.proxy.readers_fall_back),
        }
    }
}

/// The value of `endpoint-allow`.
fn allowed(list: &AllowList) -> Vec<String> {
    let inherited = (!list.is_exclusive).then(|| INHERIT.to_owned());
    inherited
        .into_iter()
        .chain(list.networks.iter().map(ToString::to_string))
        .collect()
}
