//! The actions on DB instances. A cluster's first instance is its writer, and the others are readers. A secondary has only readers.

use anyhow::Result;
use api_service::listing::{self, Filters};
use api_service::{Action, Call, refuse};
use cluster_records::identity::new_id;
use compute::config::READERS_MAX;
use control_api::time::Time;
use serde_json::{Value, json};

use crate::lifecycle::{aspects, descriptions};
use crate::model::aspect::Occasion;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Inventory};
use crate::model::names::{self, Kind};
use crate::model::records::{self, InstanceRecord};
use crate::model::tasks::{Status, Task};
use crate::model::zones;

const IDENTIFIER: &str = "DBInstanceIdentifier";
const COMBINATION: &str = "InvalidParameterCombination";

pub(crate) const ACTIONS: &[Action] = &[
    Action::write(
        "CreateDBInstance",
        create,
        "DBInstanceIdentifier DBClusterIdentifier Engine AvailabilityZone PromotionTier Tags
         PerformanceInsightsRetentionPeriod DatabaseInsightsMode
         DBInstanceClass EngineVersion DBParameterGroupName PreferredMaintenanceWindow AutoMinorVersionUpgrade
         PubliclyAccessible NetworkType",
    )
    .records("EnablePerformanceInsights CopyTagsToSnapshot DBSubnetGroupName CACertificateIdentifier MonitoringInterval MonitoringRoleArn")
    .differs("Every instance belongs to a cluster."),
    Action::read(
        "DescribeDBInstances",
        describe,
        "DBInstanceIdentifier Filters MaxRecords Marker",
    ),
    Action::write(
        "ModifyDBInstance",
        modify,
        "DBInstanceIdentifier ApplyImmediately NewDBInstanceIdentifier PromotionTier
         PerformanceInsightsRetentionPeriod DatabaseInsightsMode
         DBInstanceClass DBParameterGroupName PreferredMaintenanceWindow AutoMinorVersionUpgrade
         PubliclyAccessible",
    )
    .records("EnablePerformanceInsights CopyTagsToSnapshot CACertificateIdentifier MonitoringInterval MonitoringRoleArn"),
    // As in Aurora, an instance has neither snapshots nor backups, so both flags are always satisfied.
    Action::write(
        "DeleteDBInstance",
        delete,
        "DBInstanceIdentifier SkipFinalSnapshot DeleteAutomatedBackups",
    ),
    Action::write("RebootDBInstance", reboot, IDENTIFIER),
    Action::refused(
        "StartDBInstance",
        "As with Aurora, start the cluster with StartDBCluster.",
    ),
    Action::refused("StopDBInstance", "As with Aurora, stop the cluster with StopDBCluster."),
];

fn create(call: &Call<'_>) -> Result<Value> {
    let new = InstanceRecord {
        identifier: names::identifier(call.input, IDENTIFIER)?,
        resource_id: format!("db-{}", new_id()?.to_uppercase()),
        created_at: Some(Time::now()),
        ..InstanceRecord::default()
    };
    let engine = names::engine(call.input.required("Engine")?)?;
    let changed = inventory::commit(call.host, |inventory, _| {
        let mut cluster = inventory
            .cluster(call.host, call.input.required("DBClusterIdentifier")?)?
            .clone();
        if inventory.instance(call.host, &new.identifier).is_ok() {
            refuse!(
                "DBInstanceAlreadyExists",
                "DB instance {} already exists.",
                new.identifier
            );
        }
        if engine.dialect() != cluster.record.engine.dialect() {
            let [own, of_cluster] = [engine, cluster.record.engine].map(names::engine_name);
            refuse!(
                COMBINATION,
                "The engine name requested for your DB instance ({own}) doesn't match the engine name of your DB cluster ({of_cluster})."
            );
        }
        check_capacity(&cluster)?;
        let (mut instance, host) = (new.clone(), zones::choose_host(call, &cluster)?);
        let mut tasks = vec![Task::AddInstance { host }];
        tasks.extend(aspects::tasks(|aspect| {
            aspect.configure_instance(call, Occasion::Creation, &cluster, &mut instance)
        })?);
        tasks.push(Task::StartInstance);
        cluster.record.instances.push(instance);
        cluster
            .enqueue_for(Some(&new.resource_id), Status::Creating, tasks)
            .map(|()| cluster)
    })?;
    descriptions::instance_result(call.host, &changed, &new.resource_id)
}

fn check_capacity(cluster: &DbCluster) -> Result<()> {
    cluster.require_single_writer("changes its instances only with `borealis up --writers`")?;
    cluster.require_active()?;
    let is_receiver =
        |instance: &&InstanceRecord| cluster.entry(instance).is_some_and(|entry| cluster.is_receiver(entry));
    let servers_count = cluster
        .lasting_instances()
        .filter(|instance| !is_receiver(instance))
        .count();
    // In a secondary, the receiver takes the writer's place.
    match servers_count + usize::from(cluster.is_secondary()) {
        0..=READERS_MAX => Ok(()),
        _ => refuse!("InstanceQuotaExceeded", "A cluster has at most {READERS_MAX} readers."),
    }
}

fn describe(call: &Call<'_>) -> Result<Value> {
    let filters = Filters::of(
        call.input,
        &["db-instance-id", "dbi-resource-id", "db-cluster-id", "engine", "domain"],
    )?;
    let reference = call.input.text(IDENTIFIER).filter(|text| !text.is_empty());
    let inventory = match reference {
        Some(reference) => Inventory::of_instance(call.host, reference)?,
        None => Inventory::load(call.host)?,
    };
    let mut instances = match reference {
        Some(reference) => vec![inventory.instance(call.host, reference)?],
        None => inventory.instances().collect(),
    };
    instances.retain(
        |(
            cluster,
            InstanceRecord {
                identifier,
                resource_id,
                ..
            },
        )| {
            cluster.passes(call, &filters)
                && filters.admit(
                    "db-instance-id",
                    &[identifier, &Kind::Instance.arn(call.host, identifier)],
                )
                && filters.admit("dbi-resource-id", &[resource_id])
        },
    );
    let (instances, marker) = listing::page(call.input, instances, |(_, instance)| instance.identifier.clone())?;
    Ok(json!({"DBInstances": descriptions::instances(call.host, &instances)?, "Marker": marker}))
}

fn modify(call: &Call<'_>) -> Result<Value> {
    change(call, Status::Modifying, |cluster, instance| {
        require_active(cluster, instance)?;
        let mut tasks =
            aspects::tasks(|aspect| aspect.configure_instance(call, Occasion::Modification, cluster, instance))?;
        if call.input.has("NewDBInstanceIdentifier") {
            let identifier = names::identifier(call.input, "NewDBInstanceIdentifier")?;
            records::defer(&mut instance.deferred, Task::RenameInstance(identifier));
        }
        if call.input.flag("ApplyImmediately") == Some(true) {
            tasks.append(&mut instance.deferred);
        }
        Ok(tasks)
    })
}

fn delete(call: &Call<'_>) -> Result<Value> {
    change(call, Status::Deleting, |cluster, instance| {
        if cluster.instance_status(instance) == Status::Deleting {
            refuse!(
                "InvalidDBInstanceState",
                "Instance {} is already being deleted.",
                instance.identifier
            );
        }
        cluster.require_single_writer("changes its instances only with `borealis up --writers`")?;
        // Deleting the writer may need a failover.
        if cluster.status() != Status::Failed {
            cluster.require_active()?;
        }
        let becomes_public = instance.is_private && 1 < cluster.lasting_instances().count() && cluster.actual.is_some();
        Ok(becomes_public
            .then_some(Task::ApplyPublicAccess)
            .into_iter()
            .chain([Task::RemoveInstance])
            .collect())
    })
}

fn reboot(call: &Call<'_>) -> Result<Value> {
    change(call, Status::Rebooting, |cluster, instance| {
        require_active(cluster, instance).map(|()| vec![Task::RebootInstance])
    })
}

fn require_active(cluster: &DbCluster, instance: &InstanceRecord) -> Result<()> {
    match cluster.instance_status(instance).accepts_work() {
        true => cluster.require_active(),
        false => Err(cluster.invalid_instance_state(instance)),
    }
}

/// Changes the record of the call's instance, and queues the tasks that `change` returns.
fn change(
    call: &Call<'_>,
    status: Status,
    change: impl Fn(&DbCluster, &mut InstanceRecord) -> Result<Vec<Task>>,
) -> Result<Value> {
    let mut resource_id = String::new();
    let load = || match call.input.text("NewDBInstanceIdentifier") {
        Some(_) => Inventory::load(call.host),
        None => Inventory::of_instance(call.host, call.input.required(IDENTIFIER)?),
    };
    let changed = inventory::commit_to(call.host, load, |inventory, _| {
        let (cluster, instance) = inventory.instance(call.host, call.input.required(IDENTIFIER)?)?;
        resource_id.clone_from(&instance.resource_id);
        let mut changed = cluster.clone();
        let tasks = change(
            cluster,
            changed
                .record
                .instance_mut(&resource_id)
                .expect("the copy has the same instances"),
        )?;
        changed.enqueue_for(Some(&resource_id), status, tasks).map(|()| changed)
    })?;
    descriptions::instance_result(call.host, &changed, &resource_id)
}
