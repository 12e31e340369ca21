//! Reading, validating and storing the settings of `borealis config`, which `up` stores as well.
//!
//! Invariant: a value is validated before any file is written.

use std::fs::File;
use std::num::NonZeroU64;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context as _, Result};
use audit_log::config::{LOG_BYTES_MAX, LOG_BYTES_MIN};
use cluster_config::admission;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::api::ApiConfig;
use cluster_config::capacity::CapacityConfig;
use cluster_config::setup::configuration::HostSettings;
use cluster_config::setup::{self, configuration};
use cluster_config::stored_settings::Stored;
use cluster_records::engine_name::{EngineFacts, EngineName, Feature};
use cluster_records::hosts::Hosts;
use cluster_records::iam;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::Network;
use compute::config::TRANSFER_BYTES_PER_SECOND_MIN;
use control_api::hosts::{
    Activation, ConfigEntry, GetConfig, ListConfig, RETENTION_SECONDS_MAX, ResetConfig, Scope, SetConfig, Setting,
    SettingKey,
};
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{AgentRequest, ask, ask_host};
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, probe};
use proxy::ProxyConfig;
use serde::de::IgnoredAny;
use volume::retention::WINDOW_MAX;

use super::{allow_list, network, processes};
use crate::context::{Change, Context, Query, block_on};
use crate::instances::waiting::PROXY_DELAY;
use crate::propagation;

const _: () = assert!(RETENTION_SECONDS_MAX == WINDOW_MAX.as_secs());
/// The largest value that the library accepts (`pg_settings::library::CACHE_DISK_MIB`).
const CACHE_DISK_BYTES_MAX: u64 = 64 << 40;
/// The kernel's default ceiling for the open files of a process (`fs.nr_open`) is a little higher.
const CLIENT_CONNECTIONS_MAX: usize = 1_000_000;
/// A longer timeout is meant as `never`, and could overflow a deadline.
const TIMEOUT_SECONDS_MAX: u64 = u32::MAX as u64;
const CONTROL_START_TIMEOUT: Duration = Duration::from_secs(60);
/// What a shorter retention period costs.
pub(super) const RETENTION_LOSS: &str = "History older than the new retention period is discarded permanently; clones and backtracks can no longer reach it.";
const AUDIT_LOSS: &str = "Audit entries beyond the new limit are deleted permanently.";

impl Query for ListConfig {
    fn run(self, context: &Context<'_>) -> Result<Vec<ConfigEntry>> {
        // The settings of the host are listed even after `main` was removed.
        let layout = context
            .cluster
            .map_or_else(|| Ok(context.home.clone()), |_| context.layout())?;
        let cluster = Cluster::load(&layout)?;
        let mut entries = Vec::new();
        for key in SettingKey::ALL.iter().copied() {
            if key.definition().scope == Scope::Cluster && !cluster.exists() {
                continue;
            }
            if key == SettingKey::Retention && processes::find(context.home, "control").is_none() {
                context.note("retention is not listed, because the cluster is not running");
                continue;
            }
            match load(&layout, &cluster, key) {
                Err(error) if key == SettingKey::IamAuthentication => {
                    context.note(format!("iam-authentication is not listed: {error}"))
                }
                stored => entries.push(entry(stored?.setting(key))),
            }
        }
        Ok(entries)
    }
}

impl Query for GetConfig {
    fn run(self, context: &Context<'_>) -> Result<ConfigEntry> {
        let (layout, cluster) = subject(context, self.key)?;
        Ok(entry(load(&layout, &cluster, self.key)?.setting(self.key)))
    }
}

impl Change for SetConfig {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let key = self.setting.key();
        let (layout, cluster) = subject(context, key)?;
        validate(&self.setting, cluster.engine)?;
        let stored = load(&layout, &cluster, key)?;
        let changed = || network::with_setting(stored.network.clone(), &self.setting);
        match self.setting {
            Setting::Listen(_) => network::check_addresses(&changed()?)?,
            Setting::Advertise(_) | Setting::EndpointAddresses(_) | Setting::EndpointRange(_) => {
                network::check_aliases(&changed()?)?
            }
            Setting::EndpointPort(Some(port)) if port != cluster.port => admission::check_shared_port(port)
                .with_context(|| {
                    error!(AlreadyExists, "port {port} is not available at the cluster's addresses";
                    "choose another one, or keep the program that has it from listening on all addresses")
                })?,
            _ => {}
        }
        let plan = Plan::new(format!("set {}", key.definition().key));
        Ok(match self.setting {
            Setting::Retention(seconds) if seconds < stored.retention_seconds => plan.with_consequence(RETENTION_LOSS),
            Setting::AuditRetention(seconds) if seconds < stored.agent.audit_retention_seconds => {
                plan.with_consequence(AUDIT_LOSS)
            }
            Setting::AuditMaxSize(bytes) if bytes < stored.agent.audit_bytes_max => plan.with_consequence(AUDIT_LOSS),
            Setting::EndpointAllow(_) | Setting::EndpointPort(_) | Setting::PublicAccess(_) => {
                daemon::list(&layout).map(|_| plan)?
            }
            _ => plan,
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<ConfigEntry> {
        self.plan(context)?;
        let key = self.setting.key();
        let (layout, cluster) = subject(context, key)?;
        let _lock = lock(context.home)?;
        // A host that is down publishes the change when it starts.
        let is_shared = !matches!(
            key,
            SettingKey::Listen
                | SettingKey::EndpointAddresses
                | SettingKey::EndpointRange
                | SettingKey::EndpointPort
                | SettingKey::PublicAccess
                | SettingKey::Advertise
                | SettingKey::InstanceMemory
                | SettingKey::Cgroup
                | SettingKey::Retention
                | SettingKey::IamAuthentication
        ) && processes::find(context.home, "agent").is_some();
        if is_shared {
            propagation::synchronize(&layout).context("the setting is unchanged")?;
        }
        let before = load(&layout, &cluster, key)?;
        match &self.setting {
            Setting::Retention(seconds) => crate::storage::set_retention(&layout, *seconds)?,
            Setting::IamAuthentication(is_on) => iam::set_enabled(&layout.store()?, &cluster.identity.id, *is_on)?,
            Setting::EndpointAllow(values) => allow_list::set(context, &layout, &cluster, values)?,
            &Setting::EndpointPort(port) => ask_for_proxy(&layout, AgentRequest::EndpointPort { port })?,
            &Setting::PublicAccess(is_enabled) => ask_for_proxy(&layout, AgentRequest::PublicAccess { is_enabled })?,
            Setting::Listen(_)
            | Setting::EndpointRange(_)
            | Setting::EndpointDomain(_)
            | Setting::Advertise(_)
            | Setting::Allow(_)
            | Setting::EndpointAddresses(_)
            | Setting::RequireTls(_) => {
                network::store_pending(
                    context.home,
                    &network::with_setting(before.network.clone(), &self.setting)?,
                )?;
            }
            setting => store(&layout, &cluster, setting)?,
        }
        let mut entry = entry(load(&layout, &cluster, key)?.setting(key));
        let is_changed = entry.setting != before.setting(key);
        if is_shared {
            apply_on_other_hosts(context, &layout, is_changed && is_of_control(&self.setting))?;
        }
        if processes::find(context.home, "agent").is_none()
            || (is_changed && is_of_control(&self.setting) && !restart_control(context.home)?)
        {
            entry.takes_effect = Activation::NextStart;
        }
        Ok(entry)
    }
}

impl Change for ResetConfig {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let setting = Stored::defaults()?.setting(self.key);
        SetConfig { setting }.plan(context)
    }

    fn apply(self, context: &Context<'_>) -> Result<ConfigEntry> {
        let setting = Stored::defaults()?.setting(self.key);
        SetConfig { setting }.apply(context)
    }
}

/// Refuses a value that is out of range, or that the engine cannot use.
pub(super) fn validate(setting: &Setting, engine: EngineName) -> Result<()> {
    let key = setting.key().definition().key;
    match *setting {
        Setting::FailureTimeout(Some(seconds)) | Setting::ReplaceAfter(Some(seconds)) => {
            require!(
                (1..=TIMEOUT_SECONDS_MAX).contains(&seconds),
                InvalidArgument,
                "{key}: from 1s to {TIMEOUT_SECONDS_MAX}s, or never"
            );
        }
        Setting::Retention(seconds) => {
            require!(seconds <= RETENTION_SECONDS_MAX, InvalidArgument, "{key}: at most 72h")
        }
        Setting::AuditRetention(seconds) => require!(24 * 3600 <= seconds, InvalidArgument, "{key}: at least 1d"),
        Setting::AuditMaxSize(bytes) => require!(
            (LOG_BYTES_MIN..=LOG_BYTES_MAX).contains(&bytes),
            InvalidArgument,
            "{key}: from 1MiB to 64GiB"
        ),
        Setting::GlobalTransferRate(bytes) => require!(
            TRANSFER_BYTES_PER_SECOND_MIN <= bytes,
            InvalidArgument,
            "{key}: at least 64KiB"
        ),
        Setting::CacheDisk(bytes @ 1..) => {
            require!(bytes <= CACHE_DISK_BYTES_MAX, InvalidArgument, "{key}: at most 64TiB");
            engine.require(Feature::CacheDisk)?;
        }
        Setting::MaxClientConnections(count) => {
            require!(
                (1..=CLIENT_CONNECTIONS_MAX).contains(&count),
                InvalidArgument,
                "{key}: from 1 to {CLIENT_CONNECTIONS_MAX}"
            );
        }
        Setting::InstanceMemory(Some(bytes)) => {
            require!(1 << 30 <= bytes, InvalidArgument, "{key}: at least 1GiB, or auto")
        }
        Setting::Cgroup(Some(ref path)) => require!(
            path.starts_with('/'),
            InvalidArgument,
            "{key}: an absolute path, or auto"
        ),
        Setting::ApiPort(Some(port)) | Setting::EndpointPort(Some(port)) => {
            require!(port != 0, InvalidArgument, "{key}: from 1 to 65535, or auto")
        }
        Setting::ApiRegion(ref region) => {
            let is_plain = region
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
            require!(
                is_plain && (2..=32).contains(&region.len()),
                InvalidArgument,
                "{key}: a name such as eu-west-1"
            );
        }
        Setting::MysqlServer(server) => require!(
            server != EngineName::Postgresql,
            InvalidArgument,
            "{key}: mariadb or mysql"
        ),
        Setting::EndpointAllow(ref values) => drop(allow_list::parse(values)?),
        Setting::Pooling(false) => engine.require(Feature::ConnectionPooling)?,
        _ => drop(network::with_setting(Network::default(), setting)?),
    }
    Ok(())
}

/// Writes a validated setting to its daemon's file. The caller applies those that no daemon's file has.
pub(super) fn store(layout: &Layout, cluster: &Cluster, setting: &Setting) -> Result<()> {
    let home = layout.home();
    match *setting {
        Setting::FailureTimeout(seconds) => AgentConfig::update(&home, |agent| {
            agent.failure_timeout_seconds = seconds.and_then(NonZeroU64::new);
        }),
        Setting::Isolation(is_on) => AgentConfig::update(&home, |agent| agent.isolation = is_on),
        Setting::LogFormat(format) => AgentConfig::update(&home, |agent| agent.log_format = format),
        Setting::MysqlServer(engine) => AgentConfig::update(&home, |agent| agent.mysql_server = engine),
        Setting::ApiRegion(ref region) => AgentConfig::update(&home, |agent| agent.api_region.clone_from(region)),
        Setting::AuditRetention(seconds) => AgentConfig::update(&home, |agent| agent.audit_retention_seconds = seconds),
        Setting::AuditMaxSize(bytes) => AgentConfig::update(&home, |agent| agent.audit_bytes_max = bytes),
        Setting::GlobalTransferRate(bytes) => {
            AgentConfig::update(&home, |agent| agent.transfer_bytes_per_second = bytes)
        }
        Setting::InstanceMemory(bytes) => CapacityConfig::update(&home, |host| host.instance_memory_bytes = bytes),
        Setting::Cgroup(ref path) => CapacityConfig::update(&home, |host| host.cgroup = path.as_ref().map(Into::into)),
        Setting::ApiPort(port) => ApiConfig::update(&home, |api| api.port = port),
        Setting::ApiRemote(is_on) => ApiConfig::update(&home, |api| api.remote = is_on),
        Setting::ReplaceAfter(seconds) => {
            setup::configure_control(&home, |control| control.replace_after_seconds = seconds)
        }
        Setting::Rebalancing(is_on) => setup::configure_control(&home, |control| {
            control.heat = is_on.then(|| control.heat.take().unwrap_or_default());
        }),
        Setting::CacheDisk(bytes) => {
            setup::configure_instances(layout, cluster, |instance| instance.cache_disk_bytes = bytes)
        }
        Setting::Pooling(is_on) => configure_proxy(layout, |proxy| proxy.pooling = is_on),
        Setting::MaxClientConnections(count) => configure_proxy(layout, |proxy| proxy.connections_max = count),
        Setting::ReaderFallback(is_on) => configure_proxy(layout, |proxy| proxy.readers_fall_back = is_on),
        Setting::Retention(_)
        | Setting::IamAuthentication(_)
        | Setting::Listen(_)
        | Setting::Advertise(_)
        | Setting::Allow(_)
        | Setting::EndpointAllow(_)
        | Setting::EndpointAddresses(_)
        | Setting::EndpointRange(_)
        | Setting::EndpointDomain(_)
        | Setting::EndpointPort(_)
        | Setting::PublicAccess(_)
        | Setting::RequireTls(_) => Ok(()),
    }
}

/// Whether the control process reads the setting, which it does only when it starts.
pub(super) fn is_of_control(setting: &Setting) -> bool {
    matches!(setting, Setting::ReplaceAfter(_) | Setting::Rebalancing(_))
}

/// Reads only the place of this key.
fn load(layout: &Layout, cluster: &Cluster, key: SettingKey) -> Result<Stored> {
    let mut stored = Stored::load(layout, cluster, key)?;
    if key == SettingKey::Retention {
        stored.retention_seconds = retention_seconds(layout)?;
    }
    Ok(stored)
}

/// The cluster that a setting applies to. A setting of the host does not need `main` to exist.
fn subject(context: &Context<'_>, key: SettingKey) -> Result<(Layout, Cluster)> {
    let definition = key.definition();
    let layout = match definition.scope {
        Scope::Cluster => context.layout()?,
        Scope::Host => context.home.clone(),
    };
    if definition.scope == Scope::Host && context.cluster.is_some() {
        context.note(format!("{} applies to all clusters of the directory", definition.key));
    }
    let cluster = Cluster::load(&layout)?;
    Ok((layout, cluster))
}

fn entry(setting: Setting) -> ConfigEntry {
    let definition = setting.key().definition();
    ConfigEntry {
        setting,
        scope: definition.scope,
        takes_effect: definition.activation,
    }
}

/// Serializes changes, because several settings share a file.
pub(crate) fn lock(home: &Layout) -> Result<File> {
    let folder = home.directory().join("config");
    let file = File::open(&folder).with_context(|| format!("open {}", folder.display()))?;
    file.lock().with_context(|| format!("lock {}", folder.display()))?;
    Ok(file)
}

fn retention_seconds(layout: &Layout) -> Result<u64> {
    require!(processes::find(&layout.home(), "control").is_some(), NotRunning,
        "retention is stored with the volume, and the control process is not running";
        "`borealis up --retention TIME` starts the cluster and sets it");
    let descriptor = block_on(probe::descriptor(&layout.control()))?;
    Ok(descriptor.context("the cluster has no volume yet")?.retention_seconds)
}

/// Returns when the proxy has had the time to notice the change.
fn ask_for_proxy(layout: &Layout, request: AgentRequest) -> Result<()> {
    ask::<()>(layout, request).map(|()| std::thread::sleep(PROXY_DELAY))
}

fn configure_proxy(layout: &Layout, change: impl FnOnce(&mut ProxyConfig)) -> Result<()> {
    let mut settings = configuration::read(layout, "proxy")?;
    change(&mut settings);
    configuration::store(layout, "proxy", &settings)
}

fn apply_on_other_hosts(context: &Context<'_>, layout: &Layout, restarts_control: bool) -> Result<()> {
    let missed = propagation::distribute(context, layout).context("only this host has the setting so far")?;
    let hosts = Hosts::load(layout)?.filter(|_| restarts_control);
    for (host, _) in hosts
        .iter()
        .flat_map(Hosts::others)
        .filter(|(host, _)| !missed.contains(*host))
    {
        let name = "control".to_owned();
        if let Err(error) = ask_host::<IgnoredAny>(context.home, host, AgentRequest::Restart { name }) {
            context.warn(format!(
                "{host} applies the setting when its control process starts again: {error:#}"
            ));
        }
    }
    Ok(())
}

/// Restarts the control process, which no client notices, and waits for it. Returns `false` if an operator has stopped or paused it.
fn restart_control(home: &Layout) -> Result<bool> {
    let name = "control".to_owned();
    let daemons = daemon::list(home)?;
    if daemons
        .iter()
        .any(|daemon| daemon.name == name && (daemon.stopped || daemon.paused))
    {
        return Ok(false);
    }
    let restarted = ask::<IgnoredAny>(home, AgentRequest::Restart { name });
    restarted.context("the setting is stored, but the control process was not restarted")?;
    Wait::up_to(CONTROL_START_TIMEOUT).retry(|| UnixStream::connect(home.control_socket())).context(
error!(Timeout, "the setting is stored, but the control process does not start"; "`borealis logs control` shows why"))?;
    Ok(true)
}
