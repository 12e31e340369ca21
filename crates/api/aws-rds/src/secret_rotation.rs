//! Rotates managed master passwords, in their clusters' queues.
//!
//! Invariant: `AWSCURRENT` moves to a password only when every instance accepts it, and the grace period begins after that.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_service::{Action, Call, Host, refuse};
use aws_secrets::ManagedSecret;
use control_api::instances::{RotateMasterPassword, RotationStep};
use control_api::time::Time;
use serde_json::Value;

use crate::master_user;
use crate::model::aspect::Step;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Inventory};
use crate::model::tasks::{Status, Task};

/// How often the schedules are read.
const INTERVAL: Duration = Duration::from_secs(60);

/// The actions of Secrets Manager that change a cluster.
pub const SECRET_ACTIONS: &[Action] = &[Action::write(
    "RotateSecret",
    rotate,
    "SecretId ClientRequestToken RotationRules RotateImmediately",
)
.differs("Only the secrets of master users are rotated. The previous password works for the cluster's grace period.")];

pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    host.every("rds-rotation", INTERVAL, |host| {
        let secrets = if host.is_coordinator() {
            ManagedSecret::list(host)?
        } else {
            Vec::new()
        };
        if secrets.is_empty() {
            return Ok(());
        }
        let inventory = Inventory::load(host)?;
        // One cluster's error does not delay the others.
        let outcomes = Vec::from_iter(
            secrets
                .iter()
                .filter_map(|secret| Some(attend(host, active_cluster(&inventory, secret)?, secret))),
        );
        outcomes.into_iter().collect()
    })
}

/// Adds a pending version to the cluster's secret.
pub(crate) fn begin(step: &Step<'_>) -> Result<()> {
    ManagedSecret::get(step.host, master_user::secret(step)?)?.begin(step.host)
}

/// Completes the rotation to the pending version, if there still is one.
pub(crate) fn complete(step: &Step<'_>) -> Result<()> {
    let Some(arn) = &step.cluster.record.master_secret else {
        return Ok(());
    };
    let secret = ManagedSecret::get(step.host, arn)?;
    let Some((version, login)) = secret.pending()? else {
        return Ok(());
    };
    let request = |step| RotateMasterPassword {
        name: login.username.clone(),
        password: login.password.clone(),
        step,
    };
    step.start_server()?;
    step.run(request(RotationStep::Stage))?;
    secret.publish(step.host, version)?;
    step.run(request(RotationStep::Commit))?;
    secret.complete(step.host, version)
}

fn rotate(call: &Call<'_>) -> Result<Value> {
    let secret = ManagedSecret::get(call.host, call.input.required("SecretId")?)?;
    if call.input.flag("RotateImmediately") == Some(false) {
        return secret.request(call);
    }
    let inventory = Inventory::of_secret(call.host, secret.arn())?;
    let Some(cluster) = active_cluster(&inventory, &secret) else {
        refuse!("InvalidRequestException", "The secret's DB cluster is not available.");
    };
    let response = secret.request(call);
    // A request that an incomplete rotation refuses also has that one tried again.
    if response.is_ok() || secret.pending()?.is_some() {
        enqueue(call.host, cluster)?;
    }
    response
}

fn attend(host: &Host, cluster: &DbCluster, secret: &ManagedSecret) -> Result<()> {
    let Some(layout) = cluster.ready_layout().filter(|_| cluster.record.queue.is_empty()) else {
        return Ok(());
    };
    if secret.is_due(Time::now()) {
        secret.begin(host)?;
        enqueue(host, cluster)?;
    } else if master_user::name(&cluster.record) == layout.administrator()? {
        // The command line may have rotated or reset this password.
        secret.follow(host, layout.password()?)?;
    }
    Ok(())
}

fn active_cluster<'a>(inventory: &'a Inventory, secret: &ManagedSecret) -> Option<&'a DbCluster> {
    let owner = inventory
        .clusters
        .iter()
        .find(|cluster| cluster.record.master_secret.as_deref() == Some(secret.arn()));
    owner.filter(|cluster| cluster.require_active().is_ok())
}

fn enqueue(host: &Host, cluster: &DbCluster) -> Result<()> {
    let updated = inventory::update(host, &cluster.record.resource_id, |cluster| {
        // The first task of the queue may have read the secret already.
        let mut waiting = cluster.record.queue.iter().flat_map(|work| &work.tasks).skip(1);
        match waiting.any(|task| matches!(task, Task::CompleteSecretRotation)) {
            true => Ok(()),
            false => cluster.enqueue(Status::Available, vec![Task::CompleteSecretRotation]),
        }
    });
    updated.map(drop)
}
