//! What a start checks before it changes anything.

use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::Result;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::installed::{self, Installed};
use cluster_config::setup::region;
use cluster_config::{engines, temporary};
use cluster_records::engine_name::{Dialect, EngineFacts, EngineName, Feature, Series};
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::Network;
use compute::config::READERS_MAX;
use control_api::hosts::{PORTS_COUNT_MIN, PortRange, Scope, StartHost};
use control_api::membership::HostRole;
use control_api::{error, fail, require};
use daemon_clients::probe;

use super::{installation, joining};
use crate::clusters::first_restore;
use crate::context::Context;
use crate::hosts::{config, network, processes, stop};
use crate::membership::token::{self, Token};

/// What follows from a start that is accepted.
pub(super) struct Checked {
    /// The first cluster's engine and version. For a restore it is provisional, because the backup decides.
    pub(super) series: Series,
    /// The remote access settings to start with.
    pub(super) network: Network,
    /// An earlier start is in progress, and this one only waits for it.
    pub(super) is_starting: bool,
}

/// Checks the request against the directory and the host. Unless this is a dry run, it stops the daemons of an unfinished restore
/// that the request begins again.
pub(super) fn run(request: &StartHost, context: &Context<'_>) -> Result<Checked> {
    // An import creates the first cluster in the same steps as a restore.
    let (home, is_restore) = (context.home, request.restore.is_some() || request.import.is_some());
    stop::require_whole_host(context)?;
    home.check_name()?;
    let exists = match home.cluster_file().try_exists() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(home.of_somebody_else().into()),
        exists => exists.unwrap_or(false),
    };
    let cluster = (exists && !is_restore).then(|| Cluster::load(home)).transpose()?;
    let hosts = if exists { Hosts::load(home)? } else { None };
    check_membership(home, request, cluster.as_ref(), hosts.as_ref())?;
    cluster
        .iter()
        .try_for_each(|cluster| super::master_key::check_existing(context, request, cluster))?;
    let is_join = request.join.is_some() || request.region_join.is_some();
    // The member that admits a new host compares the versions of its engines.
    let runs_instances = hosts.map_or(!is_join, |hosts| hosts.has_role(HostRole::Compute));
    let is_main_removed = cluster.as_ref().is_some_and(|cluster| !cluster.exists());
    let existing = cluster.as_ref().map(Cluster::series);
    let engine = engine(home, request, existing)?;
    require!(
        !is_join || request.writers.is_none(),
        Unsupported,
        "--writers does not apply to a host or a region that joins"
    );
    if let Some(count) = request.writers {
        // The backup decides the engine.
        let engine = if is_restore { EngineName::Mariadb } else { engine };
        cluster_config::setup::writers::check_count(engine, count, request.readers)?;
    }
    if let Some(cluster) = cluster.filter(Cluster::exists) {
        super::writers::check(home, &cluster, request)?;
    }
    let network = wanted_network(home, request, exists)?;
    if first_restore::make_way(home, is_restore)? && !context.is_dry_run {
        stop::stop_all(home)?;
    }
    let series = match !is_restore && !is_main_removed && runs_instances {
        true => series(context, request, existing)?,
        false => existing.unwrap_or(Series::new(engine, None)),
    };
    if existing.is_some() && runs_instances {
        installation::require_libraries(home, context.libraries)?;
    }
    let agent = processes::find(home, "agent").filter(|_| !(is_restore && context.is_dry_run));
    if let Some(agent) = agent {
        require!(!request.foreground && (is_join || is_starting(home)), InvalidState,
            "the cluster in {} is running already (agent's pid {})", home.directory().display(), agent.pid();
            "`borealis status` shows it, `borealis config set` changes its settings, and `borealis down` stops it");
    }
    engines::of(engine).environment()?;
    telemetry::check_environment()
        .map_err(|invalid| error!(InvalidArgument, "{invalid}"; "correct or unset the variable"))?;
    installation::require_executable_mount(home, context.libraries)?;
    if !request.is_temporary {
        let disks = request.join.iter().flat_map(|join| &join.disks).map(PathBuf::as_path);
        disks
            .chain([home.directory()])
            .try_for_each(|folder| temporary::check(home, folder))?;
    }
    Ok(Checked {
        series,
        network,
        is_starting: agent.is_some(),
    })
}

/// The first cluster's engine and version, which are the `existing` ones if those are known. Fails unless this host can run them.
pub(super) fn series(context: &Context<'_>, request: &StartHost, existing: Option<Series>) -> Result<Series> {
    let (engine, wanted) = (
        engine(context.home, request, existing)?,
        request.engine_version.or(existing.map(Series::version)),
    );
    Installed::for_start(context.home, context.libraries)?.choose(engine, wanted)
}

/// The first cluster's engine, which is the `existing` one if that is known. Refuses options that it cannot have.
fn engine(home: &Layout, request: &StartHost, existing: Option<Series>) -> Result<EngineName> {
    require!(
        request.readers <= Some(READERS_MAX),
        LimitExceeded,
        "--readers: at most {READERS_MAX}"
    );
    require!(
        request.ports.is_none_or(PortRange::is_usable),
        InvalidArgument,
        "--ports: a range of at least {PORTS_COUNT_MIN} ports"
    );
    let usual = match existing.map(Series::engine) {
        Some(engine) if engine.dialect() == Dialect::Mysql => engine,
        _ if request.engine == Some(EngineName::Mysql) => AgentConfig::load(home)?.mysql_server,
        _ => EngineName::Mysql,
    };
    let wanted = request
        .engine
        .map(|engine| engine.meant_with(request.engine_version, usual));
    let engine = existing.map(Series::engine).or(wanted).unwrap_or_default();
    if let Some(wanted) = wanted.filter(|wanted| *wanted != engine) {
        fail!(InvalidArgument, "the cluster runs {}, not {}", engine.facts().title, wanted.facts().title;
            "leave out --engine; `borealis cluster create NAME --engine ENGINE` adds a cluster with another engine");
    }
    if let Some((series, wanted)) = existing.zip(request.engine_version) {
        require!(installed::series_of(engine, wanted)? == series, InvalidArgument, "the cluster runs {series}, not {wanted}";
            "leave out --engine-version; `borealis upgrade --engine-version` upgrades a cluster that runs");
    }
    if let Some(count) = request.writers.filter(|_| existing.is_some()) {
        cluster_config::setup::writers::check_count(engine, count, request.readers)?;
    }
    require!(request.restore.is_none() || request.creation.locale.is_none(), InvalidArgument,
        "a restore keeps the locale of its backup"; "leave out --locale");
    if !request.creation.initdb_arguments.is_empty() || request.creation.locale.is_some() {
        engine.require(Feature::Initdb)?;
    }
    for setting in &request.settings {
        config::validate(setting, engine)?;
    }
    Ok(engine)
}

/// Database servers refuse to run as root.
pub(super) fn require_unprivileged() -> Result<()> {
    require!(!rustix::process::geteuid().is_root(), PermissionDenied, "the daemons cannot run as root";
        "start them as the account that owns the directory");
    Ok(())
}

/// Reports options for `main` after its removal. They are accepted, because a service repeats its command line.
pub(super) fn note_cluster_options(context: &Context<'_>, request: &StartHost) {
    let mut scopes = request.settings.iter().map(|setting| setting.key().definition().scope);
    if Some(0) < request.readers || Some(1) < request.writers || scopes.any(|scope| scope == Scope::Cluster) {
        context
            .note("the cluster main was removed, so --readers, --writers, --retention and --cache-disk do not apply");
    }
}

/// Refuses what cannot change once the directory is one of several hosts.
fn check_membership(
    home: &Layout,
    request: &StartHost,
    cluster: Option<&Cluster>,
    hosts: Option<&Hosts>,
) -> Result<()> {
    let Some(cluster) = cluster else {
        let is_joining = home.directory().is_dir() && cluster_config::setup::joining::earlier_attempt(home)?.is_some();
        require!(request.join.is_some() || !is_joining, InvalidState, "a join was interrupted in {}", home.directory().display();
            "repeat `borealis join`, or delete the directory");
        require!(request.region_join.is_some() || !region::is_interrupted(home), InvalidState,
            "a join was interrupted in {}", home.directory().display(); "repeat `borealis global join`, or delete the directory");
        return Ok(());
    };
    if let Some(join) = &request.region_join {
        let given = join.token.as_deref().map(str::parse::<Token>).transpose()?;
        let is_same =
            region::token_hash(home)?.is_some_and(|used| given.is_none_or(|given| token::hash(&given.secret) == used));
        require!(is_same, AlreadyExists, "{} is not empty: it holds another cluster", home.directory().display();
            "name an empty directory with --dir; in a region that has joined, `borealis global attach` adds a secondary");
    }
    request
        .join
        .iter()
        .try_for_each(|join| joining::check_existing(home, join))?;
    let Some(Hosts { own, members, .. }) = hosts else {
        return Ok(());
    };
    let Some(host) = members.get(own) else {
        fail!(InvalidState, "{own} was removed"; "delete {}, and join again", home.directory().display());
    };
    let changes = [
        ("--zone", request.zone.as_ref().is_some_and(|zone| *zone != host.zone)),
        (
            "--gateway-port",
            request.gateway_port.is_some_and(|port| port != host.port),
        ),
        (
            "--roles",
            request.join.as_ref().is_some_and(|join| join.roles != host.roles),
        ),
        ("--port", request.port.is_some_and(|port| port != cluster.port)),
    ];
    if let Some((option, _)) = changes.iter().find(|(_, is_changed)| *is_changed) {
        fail!(InvalidArgument, "{option} cannot be changed, because other hosts rely on it"; "`borealis up` starts {own} as it is");
    }
    Ok(())
}

/// The remote access settings of this start. Running daemons would keep the old ones, so a change needs a stopped directory.
fn wanted_network(home: &Layout, request: &StartHost, exists: bool) -> Result<Network> {
    let is_running = exists && !processes::running_on_host(home)?.is_empty();
    let stored = match (exists, is_running) {
        (false, _) => Network::default(),
        (true, false) => Network::load_for_next_start(home.directory())?,
        (true, true) => home.network()?,
    };
    let wanted = request
        .settings
        .iter()
        .try_fold(stored.clone(), network::with_setting)?;
    let wanted = network::with_host_options(wanted, request)?;
    require!(!is_running || wanted == stored, InvalidState, "remote access cannot be changed while the cluster runs";
        "run `borealis down`, then this command again");
    require!(!exists || wanted.is_remote() || Hosts::load(home)?.is_none(), InvalidArgument,
        "the other hosts could not reach this one"; "--listen takes an address of this host other than loopback");
    network::check_addresses(&wanted)?;
    Ok(wanted)
}

/// Whether the writer of `main` is not available yet, although the agent runs.
fn is_starting(home: &Layout) -> bool {
    let Ok(cluster) = Cluster::load(home) else {
        return false;
    };
    let is_available = cluster.writer().is_some_and(|writer| {
        probe::instance_status_blocking(home, &writer.name).is_ok_and(|status| status.accepts_clients())
    });
    cluster.exists() && !cluster.is_stopped && !is_available
}
