//! The master user, its password or managed secret, and the initial database.

use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use api_service::{Call, Host, Input, refuse};
use control_api::instances::{MasterPrivileges, SetMasterUser};
use serde_json::{Value, json};

use crate::model::aspect::{Aspect, Occasion, Step};
use crate::model::db_cluster::DbCluster;
use crate::model::inventory;
use crate::model::names::Kind;
use crate::model::records::ClusterRecord;
use crate::model::tasks::{Status, Task};

const PASSWORD_BYTES: RangeInclusive<usize> = 8..=128;
const COMBINATION: &str = "InvalidParameterCombination";

pub(crate) struct MasterUser;

impl Aspect for MasterUser {
    fn configure_cluster(&self, call: &Call<'_>, occasion: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        let (input, record) = (call.input, &mut cluster.record);
        let given = |name| input.text(name).filter(|text| !text.is_empty()).map(str::to_owned);
        if occasion == Occasion::Creation && given("MasterUsername").is_none() {
            return Err(blank("MasterUsername"));
        }
        // For a secondary, they name what the primary has created.
        if matches!(occasion, Occasion::Creation | Occasion::Attachment) {
            record.master_username = given("MasterUsername");
            record.database_name = given("DatabaseName");
        }
        let tasks = password_tasks(input, is_managed(record))?;
        if !tasks.is_empty() {
            let password = given("MasterUserPassword").unwrap_or("generated later".to_owned());
            request(record, password, occasion == Occasion::Creation).check(record.engine)?;
        } else if occasion == Occasion::Creation {
            return Err(blank("MasterUserPassword"));
        }
        Ok(tasks)
    }

    fn describe_clusters(&self, _: &Host, described: &mut [(&DbCluster, Value)]) -> Result<()> {
        for (DbCluster { record, .. }, description) in described {
            let is_changing = record
                .pending(None)
                .any(|task| matches!(task, Task::SetMasterUser { .. }));
            if is_changing {
                description["PendingModifiedValues"]["MasterUserPassword"] = "****".into();
            }
            if let Some(arn) = &record.master_secret {
                let is_rotating = record
                    .pending(None)
                    .any(|task| matches!(task, Task::CompleteSecretRotation));
                let status = match (is_changing, is_rotating) {
                    (true, _) => "creating",
                    (false, true) => "rotating",
                    (false, false) if record.is_secret_impaired => "impaired",
                    (false, false) => "active",
                };
                description["MasterUserSecret"] = json!({"SecretArn": arn, "SecretStatus": status});
            }
        }
        Ok(())
    }
}

/// The master user of a cluster from the command line is its administrator.
pub(crate) fn name(record: &ClusterRecord) -> &str {
    record
        .master_username
        .as_deref()
        .unwrap_or(record.engine.administrator())
}

pub(crate) fn set(step: &Step<'_>, password: Option<&str>) -> Result<()> {
    let password = match password {
        Some(password) => password.to_owned(),
        None => aws_secrets::credentials(step.host, secret(step)?)?.password,
    };
    step.start_server()?;
    // A later change of the password must not bring back a database that was dropped.
    let is_new = step.work.status == Status::Creating;
    step.run(request(&step.cluster.record, password, is_new)).map(drop)
}

pub(crate) fn create_secret(step: &Step<'_>) -> Result<()> {
    let record = &step.cluster.record;
    let host = &step
        .host
        .in_region(record.region.as_ref().unwrap_or(&step.host.account.region));
    let arn = Kind::Cluster.arn(host, &step.cluster.name);
    record_secret(
        step,
        Some(&aws_secrets::create_managed(
            host,
            &record.resource_id,
            &arn,
            name(record),
        )?),
    )
}

pub(crate) fn delete_secret(step: &Step<'_>) -> Result<()> {
    let Some(arn) = &step.cluster.record.master_secret else {
        return Ok(());
    };
    aws_secrets::delete_managed(step.host, arn)?;
    record_secret(step, None)
}

fn record_secret(step: &Step<'_>, arn: Option<&str>) -> Result<()> {
    let updated = inventory::update(step.host, &step.cluster.record.resource_id, |cluster| {
        cluster.record.master_secret = arn.map(str::to_owned);
        Ok(())
    });
    updated.map(drop)
}

pub(crate) fn secret<'a>(step: &Step<'a>) -> Result<&'a str> {
    step.cluster
        .record
        .master_secret
        .as_deref()
        .context("the master password is not managed")
}

fn request(record: &ClusterRecord, password: String, is_new: bool) -> SetMasterUser {
    SetMasterUser {
        name: name(record).to_owned(),
        password,
        database: record.database_name.clone().filter(|_| is_new),
        privileges: if is_new {
            MasterPrivileges::Restricted
        } else {
            MasterPrivileges::Unchanged
        },
    }
}

/// Whether the password is managed after the queued changes.
fn is_managed(record: &ClusterRecord) -> bool {
    record
        .pending(None)
        .fold(record.master_secret.is_some(), |earlier, task| match task {
            Task::CreateMasterSecret => true,
            Task::DeleteMasterSecret => false,
            _ => earlier,
        })
}

fn password_tasks(input: Input<'_>, was_managed: bool) -> Result<Vec<Task>> {
    let password = input.text("MasterUserPassword");
    let is_managed = input.flag("ManageMasterUserPassword").unwrap_or(was_managed);
    let rotates = input.flag("RotateMasterUserPassword") == Some(true);
    if rotates && !(was_managed && is_managed && input.flag("ApplyImmediately") == Some(true)) {
        refuse!(
            COMBINATION,
            "RotateMasterUserPassword needs a managed master password and ApplyImmediately."
        );
    }
    password.map(check_password).transpose()?;
    let set = Task::SetMasterUser {
        password: password.map(str::to_owned),
    };
    Ok(match (was_managed, is_managed, password) {
        (_, true, Some(_)) => refuse!(
            COMBINATION,
            "MasterUserPassword cannot be specified while ManageMasterUserPassword is turned on."
        ),
        (true, false, None) => refuse!(
            COMBINATION,
            "MasterUserPassword is required to turn off ManageMasterUserPassword."
        ),
        (false, true, None) => vec![Task::CreateMasterSecret, set],
        (true, true, None) if rotates => vec![Task::RotateMasterSecret, Task::CompleteSecretRotation],
        (true, false, Some(_)) => vec![set, Task::DeleteMasterSecret],
        (false, false, Some(_)) => vec![set],
        (true, true, None) | (false, false, None) => Vec::new(),
    })
}

fn check_password(password: &str) -> Result<()> {
    let fault = match password.len() {
        0 => return Err(blank("MasterUserPassword")),
        length if length < *PASSWORD_BYTES.start() => format!("shorter than {}", PASSWORD_BYTES.start()),
        length if *PASSWORD_BYTES.end() < length => format!("longer than {}", PASSWORD_BYTES.end()),
        _ => return Ok(()),
    };
    refuse!(
        "InvalidParameterValue",
        "The parameter MasterUserPassword is not a valid password because it is {fault} characters."
    )
}

fn blank(parameter: &str) -> anyhow::Error {
    api_service::ApiError::invalid(format!(
        "The parameter {parameter} must be provided and must not be blank."
    ))
    .into()
}
