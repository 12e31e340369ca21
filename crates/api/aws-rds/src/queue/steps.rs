//! Runs one task. Each step first looks at what exists, so that it can be repeated.

use anyhow::{Context, Result};
use api_service::errors::code_of;
use cluster_records::layout::{InstanceEntry, USUAL_TIER};
use control_api::clusters::{CreateCluster, Defaults, RemoveCluster, SetDeletionProtection, StartCluster, StopCluster};
use control_api::instances::{AddReader, FailOver, RemoveReader, RestartDaemons, SetPromotionTier};
use control_api::parameters::ListPendingRestarts;
use control_api::scaling::{SetAutoscaling, SetCapacity};
use control_api::{ErrorCode, error, fail, require};

use crate::backups::{self, automated, backtracks, restore_steps, snapshot_steps};
use crate::configuration::parameter_groups::attachment;
use crate::configuration::{instance_classes, maintenance, major_upgrade};
use crate::global::membership;
use crate::lifecycle::recorded;
use crate::model::aspect::Step;
use crate::model::family::Family;
use crate::model::tag_sets::{TagChange, Tags};
use crate::model::tasks::{Status, Task};
use crate::model::{health, inventory};
use crate::networking::network;
use crate::{master_user, secret_rotation};

pub(crate) fn run(step: &Step<'_>, task: &Task) -> Result<()> {
    let name = step.cluster.name.clone();
    match task {
        // Clusters.
        Task::CreateCluster => create_cluster(step),
        Task::StartCluster => step.run(StartCluster { name }).map(drop),
        Task::StopCluster => stop_cluster(step),
        Task::RemoveCluster if step.cluster.actual.is_none() => Ok(()),
        Task::RemoveCluster => stop_cluster(step).and_then(|()| step.run(RemoveCluster { name }).map(drop)),
        Task::FailOver { from, to } => fail_over(step, from, to.as_deref()),
        Task::SetIamAuthentication(is_on) => crate::iam::set(step, *is_on),
        &Task::SetDeletionProtection(is_enabled) => step.run(SetDeletionProtection { name, is_enabled }).map(drop),
        Task::SetMasterUser { password } => master_user::set(step, password.as_deref()),
        Task::CreateMasterSecret => master_user::create_secret(step),
        Task::RotateMasterSecret => secret_rotation::begin(step),
        Task::CompleteSecretRotation => secret_rotation::complete(step),
        Task::DeleteMasterSecret => master_user::delete_secret(step),
        Task::Announce(message) => recorded::announce(step, message),
        Task::ChangeTags(change) => change_tags(step, change),

        // Instances.
        Task::AddInstance { host } => add_instance(step, host.clone()),
        Task::StartInstance => start_instance(step),
        Task::RebootInstance => reboot_instance(step),
        // `progress.rs` changes the record.
        Task::RenameInstance(identifier) => network::name_instance(step, Some(identifier)),
        Task::SetPromotionTier(tier) => set_tier(step, *tier),
        Task::RemoveInstance => remove_instance(step),
        // Parameters and maintenance.
        Task::ApplyParameters => attachment::apply(step),
        Task::ResetParameters => attachment::reset(step),
        Task::PreloadStatistics => attachment::preload_statistics(step),
        Task::SetInstanceClass(class) => instance_classes::apply(step, class),
        Task::UpgradeEngine(version) => maintenance::upgrade_engine(step, version.as_deref()),
        Task::UpgradeMajorVersion(upgrade) => major_upgrade::apply(step, upgrade),
        // Backups.
        Task::Restore(restore) => restore_steps::create(step, restore),
        Task::SetBackupRetention(days) => backups::settings::set_retention(step, *days),
        Task::CreateSnapshot { identifier, id } => snapshot_steps::create(step, identifier, id),
        Task::RetireBackup { deletes_history } => automated::retire(step, *deletes_history),
        Task::SetBacktrackWindow(seconds) => backtracks::set_window(step, *seconds),
        Task::OpenBacktrackWindow => backtracks::open_window(step),
        Task::Backtrack(id) => backtracks::apply(step, id),

        // Networks.
        Task::SetSecurityGroups(groups) => network::set_security_groups(step, groups),
        Task::AddInstanceEndpoint => network::add_instance_endpoint(step),
        Task::NameInstance => network::name_instance(step, Some(&step.instance()?.identifier)),
        Task::SetEndpointPort(port) => network::set_endpoint_port(step, *port),
        Task::ApplyPublicAccess => network::apply_public_access(step),

        // Scaling.
        &Task::SetCapacity(range) => step.run(SetCapacity { range: Some(range) }).map(drop),
        &Task::SetAutoscaling(policy) => step.run(SetAutoscaling { policy }).map(drop),

        // Global clusters.
        Task::FoundGlobalCluster(name) => membership::found(step, name),
        Task::AttachCluster(database) => membership::attach(step, database),
    }
}

fn create_cluster(step: &Step<'_>) -> Result<()> {
    let request = CreateCluster {
        // A task of its own starts the backup.
        without_backup: true,
        import_hba: None,
        options: step.cluster.requested_options(),
        engine: step.cluster.record.engine,
        engine_version: Some(step.cluster.series().version()),
        readers_count: Some(0),
        writers_count: None,
        import: None,
        locale: None,
        defaults: Some(match step.cluster.family() {
            Family::Mysql80 => Defaults::AuroraMysql3,
            _ => Defaults::Aurora,
        }),
    };
    step.create_with(|| step.host.run(None, request))
}

fn stop_cluster(step: &Step<'_>) -> Result<()> {
    if step.cluster.serves() {
        step.run(StopCluster {
            name: step.cluster.name.clone(),
        })?;
    }
    Ok(())
}

fn fail_over(step: &Step<'_>, from: &str, to: Option<&str>) -> Result<()> {
    let cluster = step.cluster;
    let entry = |id| cluster.record.instance(id).and_then(|instance| cluster.entry(instance));
    let target = to
        .map(|id| entry(id).context(error!(NotFound, "the target was removed meanwhile")))
        .transpose()?;
    match target {
        Some(target) if target.reader => promote(step, target),
        None if cluster
            .require_actual()?
            .writer()
            .is_none_or(|writer| writer.identity.id == from) =>
        {
            step.run(FailOver { to: None }).map(drop)
        }
        _ => Ok(()),
    }
}

fn promote(step: &Step<'_>, reader: &InstanceEntry) -> Result<()> {
    let name = reader.name.clone();
    require!(
        health::probe(step.cluster, reader) != Status::Rebooting,
        Busy,
        "{name} is not ready to be promoted"
    );
    step.run(FailOver { to: Some(name) }).map(drop)
}

fn reboot_instance(step: &Step<'_>) -> Result<()> {
    let entry = step.cluster.require_entry(step.instance()?)?;
    let is_meant_to_run = || health::probe(step.cluster, entry) != Status::Stopped;
    match step.run(RestartDaemons {
        name: Some(entry.name.clone()),
    }) {
        // The agent may still be carrying out an earlier attempt.
        Err(error) if code_of(&error) == Some(ErrorCode::InvalidState) && is_meant_to_run() => fail!(Busy, "{error:#}"),
        outcome => outcome.map(drop),
    }
}

fn change_tags(step: &Step<'_>, change: &TagChange) -> Result<()> {
    let instance = step.work.instance.is_some().then(|| step.instance()).transpose()?;
    let (resource, tags) = step
        .cluster
        .tagged(instance)
        .context(error!(NotFound, "it was removed meanwhile"))?;
    step.run(change.operation(resource, tags)).map(drop)
}

/// `matching.rs` assigns the unlisted writer of a cluster without instances, or else the new reader, to the instance's record.
fn add_instance(step: &Step<'_>, host: Option<String>) -> Result<()> {
    let instance = step.instance()?;
    if instance.lineage.is_none() {
        step.start_server()?;
        step.run(AddReader {
            tier: Some(step.cluster.tier(instance)),
            host,
        })?;
    }
    Ok(())
}

/// The server of a new cluster may have run since before it got its parameters and its class.
fn start_instance(step: &Step<'_>) -> Result<()> {
    step.start_server()?;
    if step.cluster.record.is_dormant && step.run(ListPendingRestarts)?.values().any(|names| !names.is_empty()) {
        step.run(RestartDaemons { name: None })?;
    }
    Ok(())
}

fn set_tier(step: &Step<'_>, tier: u8) -> Result<()> {
    let entry = step.cluster.require_entry(step.instance()?)?;
    if entry.tier.unwrap_or(USUAL_TIER) != tier {
        step.run(SetPromotionTier {
            name: entry.name.clone(),
            tier,
        })?;
    }
    Ok(())
}

fn remove_instance(step: &Step<'_>) -> Result<()> {
    let (cluster, instance) = (step.cluster, step.instance()?);
    // A receiver keeps running, and is no longer listed.
    let Some(entry) = cluster.entry(instance).filter(|entry| !cluster.is_receiver(entry)) else {
        return Ok(());
    };
    if !entry.reader {
        let existing = cluster
            .record
            .instances
            .iter()
            .filter_map(|other| Some((other, cluster.entry(other)?)));
        let readers = existing.filter(|(_, entry)| entry.reader);
        let best = readers.min_by_key(|(reader, entry)| {
            (
                health::of_instance(cluster, reader) != Status::Available,
                entry.is_draining,
                cluster.tier(reader),
            )
        });
        let Some((_, successor)) = best else {
            return release_writer(step, &entry.identity.tags);
        };
        promote(step, successor)?;
    }
    step.run(RemoveReader {
        name: entry.name.clone(),
    })
    .map(drop)
}

/// Borealis keeps the last instance, because it maintains the volume. The next DB instance takes it over.
fn release_writer(step: &Step<'_>, tags: &Tags) -> Result<()> {
    // This comes first, so that the cluster is never described as stopped.
    inventory::update(step.host, &step.cluster.record.resource_id, |cluster| {
        cluster.record.is_dormant = true;
        Ok(())
    })?;
    if step.cluster.global.is_none() {
        stop_cluster(step)?;
    }
    if !tags.is_empty() {
        change_tags(
            step,
            &TagChange {
                set: Tags::new(),
                remove: tags.keys().cloned().collect(),
            },
        )?;
    }
    network::name_instance(step, None)?;
    set_tier(step, USUAL_TIER)
}
