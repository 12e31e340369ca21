//! Creating and starting a host's directory.

mod account;
mod backup_seed;
mod checks;
mod directory;
mod environment;
mod first_import;
mod foreground;
pub(super) mod installation;
mod isolation;
mod joining;
pub(super) mod launch;
mod master_key;
mod member;
mod owner;
mod region;
mod signals;
mod systemd;
mod writers;

use std::collections::BTreeSet;

use anyhow::Result;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::installed::Installed;
use cluster_config::isolation::OBSTACLE_VARIABLE;
use cluster_config::{desired, engines, setup};
use cluster_records::engine_name::EngineFacts;
use cluster_records::files::remove_file;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Cluster;
use cluster_records::network::{Network, PENDING_FILE};
use control_api::Plan;
use control_api::hosts::{
    AdditionalCluster, HostStart, PrepareAccount, RunningHost, Scope, ServiceAccount, Setting, StartHost,
};

use super::{config, network, processes, stop};
use crate::backups::automatic;
use crate::clusters::{self, first_restore};
use crate::context::{Change, Context};
use crate::regions::seeding;
pub(crate) use account::daemon_user;
use checks::Checked;

impl Change for PrepareAccount {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        checks::run(&self.start, context)?;
        let directory = context.home.directory().display();
        Ok(Plan::new(format!("give {directory} to the user {}", account::USER)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Option<ServiceAccount>> {
        let Checked {
            network, is_starting, ..
        } = checks::run(&self.start, context)?;
        if is_starting {
            return Ok(None);
        }
        // A join that is refused leaves no directory behind. Root does not read the files of an interrupted one.
        if !setup::region::is_interrupted(context.home)
            && let Some(join) = region::Join::of(context.home, &self.start, &network)?
        {
            join.check(context, &network)?;
        }
        let access = self
            .start
            .restore
            .or(self.start.region_join.and_then(|join| join.backup))
            .map(|source| first_restore::resolved_access(context, &source));
        let access = access.transpose()?;
        let joining = self.start.join.filter(|_| !context.home.cluster_file().exists());
        joining.iter().try_for_each(joining::check_disks)?;
        let mut account = account::prepare(context.home, &joining.map(|join| join.disks).unwrap_or_default())?;
        account
            .environment
            .extend(access.map(|(name, value)| (name.to_owned(), value)));
        Ok(Some(account))
    }
}

impl Change for StartHost {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let Checked {
            series,
            network,
            is_starting,
        } = checks::run(self, context)?;
        let (home, directory) = (context.home, context.home.directory().display());
        if is_starting {
            return Ok(Plan::new(format!(
                "wait for the start that is in progress in {directory}"
            )));
        }
        if let Some(import) = first_import::find(context, self)? {
            let (series, origin) = (import.series(), import.origin());
            if !home.cluster_file().exists() {
                directory::check_new(home, self, series, &network)?;
            }
            return Ok(Plan::new(format!(
                "create a {series} cluster in {directory} as {origin}, and start it"
            )));
        }
        if let Some(source) = &self.restore {
            let stored = first_restore::find(context, source, self)?.series();
            let series = checks::series(context, self, Some(stored))?;
            return Ok(Plan::new(format!(
                "restore a {series} cluster into {directory}, and start it"
            )));
        }
        if let Some(join) = region::Join::of(home, self, &network)? {
            let port = join.check(context, &network)?;
            backup_seed::find(context, self)?;
            master_key::first_version(context, self)?;
            return Ok(Plan::new(format!(
                "create a secondary region in {directory}, and start it on port {port}"
            )));
        }
        if !home.cluster_file().exists() {
            if let Some(join) = &self.join {
                joining::check_new(home, join, &network)?;
                return Ok(Plan::new(format!(
                    "join the hosts of {} with {directory}",
                    join.address
                )));
            }
            let (port, _) = directory::check_new(home, self, series, &network)?;
            master_key::first_version(context, self)?;
            return Ok(Plan::new(format!(
                "create a {series} cluster in {directory}, and start it on port {port}"
            )));
        }
        let plan = Plan::new(format!("start the cluster in {directory}"));
        // The stored period is unknown before the start, so only zero is certain to be no longer.
        Ok(match retention_seconds(self) {
            Some(0) => plan.with_consequence(config::RETENTION_LOSS),
            _ => plan,
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<HostStart> {
        let (home, checked) = (context.home, checks::run(&self, context)?);
        if checked.is_starting {
            return join_start(context, &self, &checked).map(HostStart::Running);
        }
        checks::require_unprivileged()?;
        io::reserve::adopt(home.directory());
        isolation::require(home, &self, &checked.network)?;
        let import = first_import::find(context, &self)?;
        if self.join.is_some() || self.region_join.is_some() || home.hosts_file().exists() {
            return start_member(context, &self, checked.network);
        }
        let restoring = self
            .restore
            .as_ref()
            .map(|source| first_restore::find(context, source, &self))
            .transpose()?;
        let (series, unfinished) = match (&restoring, &import) {
            (Some(restoring), _) => (
                checks::series(context, &self, Some(restoring.series()))?,
                Some(restoring.unfinished()),
            ),
            (_, Some(import)) => (import.series(), Some(first_import::begin(home, import)?)),
            _ => (checked.series, None),
        };
        let engine = series.engine();
        let environment = engines::of(engine).environment()?;
        let is_new = !home.cluster_file().exists();
        let mut cluster = match is_new {
            true => directory::create(context, &self, series, &checked.network, unfinished)?,
            false => directory::resume(context, &self, &checked.network)?,
        };
        if is_new && !self.creation.without_backup {
            automatic::request(home)?;
        }
        if let Some(restoring) = &restoring {
            restoring.bring_settings(context)?;
        }
        if cluster.exists() {
            engines::of(engine).check_settings(home, environment.as_ref().map(|(_, text)| text.as_str()))?;
            environment::keep(context, environment)?;
        } else {
            checks::note_cluster_options(context, &self);
        }
        configure(context, &self, &cluster, &checked.network)?;
        writers::apply(home, &mut cluster, &self)?;
        let default_readers = if is_new && !restoring.as_ref().is_some_and(first_restore::Restoring::is_described) {
            engine.facts().default_readers_count
        } else {
            0
        };
        while cluster.exists() && cluster.readers().count() < self.readers.unwrap_or(default_readers) {
            setup::add_reader(home, &mut cluster, None)?;
            cluster.store(home)?;
        }
        installation::install(home, context.libraries)?;
        desired::adopt(home)?;
        crate::addresses::publish(home)?;
        if let Some(restoring) = &restoring {
            launch::start_agent(home)?;
            let restored = restoring.bring_data(context);
            // The foreground mode starts an agent of its own.
            if restored.is_err() || self.foreground {
                stop::stop_all(home)?;
            }
            restored?;
        }
        let imported = import.map(|import| first_import::run(context, &import, self.foreground));
        let import = imported.transpose()?.map(Box::new);
        if self.foreground {
            return foreground::run(context, retention_seconds(&self)).map(HostStart::Stopped);
        }
        if restoring.is_none() && import.is_none() {
            launch::start_agent(home)?;
        }
        launch::wait_until_ready(context, || false)?;
        first_restore::complete(context)?;
        automatic::start_requested(context)?;
        launch::apply_retention(context, retention_seconds(&self))?;
        wait_for_endpoints(context).map(|host| HostStart::Running(RunningHost { import, ..host }))
    }
}

/// Starts one of several hosts, after joining the others if its directory is new. The agent gets the clusters from the store.
fn start_member(context: &Context<'_>, request: &StartHost, mut network: Network) -> Result<HostStart> {
    let home = context.home;
    let cluster = match request.join.as_ref().filter(|_| !home.cluster_file().exists()) {
        Some(join) => joining::create(context, join, &mut network, request.ports.map(directory::stored_ports))?,
        None => match region::Join::of(home, request, &network)? {
            Some(join) => join.create(context, &mut network)?,
            None => directory::resume(context, request, &network)?,
        },
    };
    if cluster.exists() && desired::settings::is_complete(home, &cluster)? {
        environment::keep(context, engines::of(cluster.engine).environment()?)?;
    }
    if Some(cluster.readers().count()) < request.readers {
        context.note("--readers does not apply with several hosts; `borealis reader add` adds one");
    }
    configure(context, request, &cluster, &network)?;
    installation::install(home, context.libraries)?;
    if request.foreground {
        return foreground::run(context, retention_seconds(request)).map(HostStart::Stopped);
    }
    launch::start_agent(home)?;
    wait_for_member(context, request)?;
    launch::apply_retention(context, retention_seconds(request))?;
    wait_for_endpoints(context).map(HostStart::Running)
}

fn wait_for_member(context: &Context<'_>, request: &StartHost) -> Result<()> {
    if request.region_join.is_some() {
        backup_seed::complete(context, request)?;
    }
    if request.region_join.as_ref().is_some_and(|join| join.waits) {
        seeding::wait(context, context.home)?;
    }
    launch::wait_until_ready(context, || false).map(drop)
}

fn retention_seconds(request: &StartHost) -> Option<u64> {
    request.settings.iter().rev().find_map(|setting| match setting {
        Setting::Retention(seconds) => Some(*seconds),
        _ => None,
    })
}

/// Waits for a start that an earlier call has begun. Only the engine's settings from the environment can still change.
fn join_start(context: &Context<'_>, request: &StartHost, checked: &Checked) -> Result<RunningHost> {
    let home = context.home;
    launch::pass_credentials(home);
    if Hosts::load(home)?.is_some() {
        wait_for_member(context, request)?;
        return wait_for_endpoints(context);
    }
    context.step("an earlier `up` has begun to start the cluster: waiting for it");
    if !request.settings.is_empty()
        || request.port.is_some()
        || request.ports.is_some()
        || request.readers.or(request.writers).is_some()
    {
        context.note("that start keeps its own options; `borealis config set` changes a setting afterwards");
    }
    environment::keep(context, engines::of(checked.series.engine()).environment()?)?;
    launch::retry_failed_writer(home)?;
    launch::wait_until_ready(context, || false)?;
    first_restore::complete(context)?;
    automatic::start_requested(context)?;
    Ok(RunningHost {
        directory: home.directory().to_owned(),
        cluster_endpoint: Some(home.url(Cluster::load(home)?.port)?),
        ..RunningHost::default()
    })
}

/// Stores the request's settings before any daemon starts.
fn configure(context: &Context<'_>, request: &StartHost, cluster: &Cluster, network: &Network) -> Result<()> {
    let home = context.home;
    Installed::for_start(home, context.libraries)?.remember(home)?;
    if request.is_temporary {
        cluster_config::temporary::declare(home)?;
    }
    let clusters = home.clusters()?;
    let existing = clusters.iter().filter(|(_, cluster)| cluster.exists());
    for series in BTreeSet::from_iter(existing.map(|(_, cluster)| cluster.series())) {
        context.test_engine(series)?;
    }
    let includes_pending = processes::running_on_host(home)?.is_empty();
    network::apply(context, network)?;
    if includes_pending {
        remove_file(&home.directory().join(PENDING_FILE))?;
    }
    let applies = |setting: &&Setting| cluster.exists() || setting.key().definition().scope == Scope::Host;
    for setting in request.settings.iter().filter(applies) {
        config::store(home, cluster, setting)?;
    }
    // The agent could only log a mistake in its file.
    if AgentConfig::load(home)?.isolation
        && let Ok(obstacle) = std::env::var(OBSTACLE_VARIABLE)
    {
        context.warn(format!("the database servers are not isolated: {obstacle}"));
    }
    if request.settings.iter().any(config::is_of_control)
        && let Some(control) = processes::find(home, "control")
    {
        // It has outlived its agent, and still has the old settings.
        processes::kill(control)?;
    }
    if pg_programs::named().contains_key(&cluster.series().postgresql_major())
        && desired::settings::is_complete(home, cluster)?
    {
        // Earlier releases recorded the variable there, where it would override the new value.
        setup::configure_instances(home, cluster, |instance| instance.postgresql_bin.clear())?;
    }
    Ok(())
}

/// Waits for the readers and the additional clusters, after the writer of `main` answers.
fn wait_for_endpoints(context: &Context<'_>) -> Result<RunningHost> {
    let (home, cluster) = (context.home, Cluster::load(context.home)?);
    if let Some(hosts) = Hosts::load(home)? {
        return member::describe(home, hosts);
    }
    let mut host = RunningHost {
        directory: home.directory().to_owned(),
        ..RunningHost::default()
    };
    if cluster.exists() {
        host.cluster_endpoint = Some(home.url(cluster.port)?);
        host.notices = clusters::start_notices(home, &cluster);
        let started = cluster
            .readers()
            .filter(|reader| !cluster.is_stopped && !cluster.stopped.contains(&reader.name));
        crate::instances::wait_for_readers(home, started.map(|reader| reader.name.as_str()))?;
        host.reader_endpoint = cluster.reader_port.map(|port| home.url(port)).transpose()?;
    }
    let additional = clusters::wait_for_additional(context)?.into_iter();
    host.additional_clusters = additional.map(|(name, url)| AdditionalCluster { name, url }).collect();
    Ok(host)
}
