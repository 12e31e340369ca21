//! `EnableIAMDatabaseAuthentication`, which is the cluster's setting `iam-authentication`.

use anyhow::Result;
use api_service::{Call, Host};
use cluster_records::iam::Settings;
use control_api::hosts::{SetConfig, Setting};
use serde_json::Value;

use crate::model::aspect::{Aspect, Occasion, Step};
use crate::model::db_cluster::DbCluster;
use crate::model::records::InstanceRecord;
use crate::model::tasks::Task;

const MEMBER: &str = "IAMDatabaseAuthenticationEnabled";

pub(crate) struct IamAuthentication;

impl Aspect for IamAuthentication {
    fn configure_cluster(&self, call: &Call<'_>, _: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        Ok(match call.input.flag("EnableIAMDatabaseAuthentication") {
            Some(is_on) if is_on != is_enabled(call.host, cluster)? => vec![Task::SetIamAuthentication(is_on)],
            _ => Vec::new(),
        })
    }

    fn describe_clusters(&self, host: &Host, described: &mut [(&DbCluster, Value)]) -> Result<()> {
        let settings = Settings::read(&host.home.store()?)?;
        for (cluster, description) in described {
            description[MEMBER] = setting_of(&settings, cluster).into();
        }
        Ok(())
    }

    fn describe_instances(&self, host: &Host, described: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        let settings = Settings::read(&host.home.store()?)?;
        for (cluster, _, description) in described {
            description[MEMBER] = setting_of(&settings, cluster).into();
        }
        Ok(())
    }
}

/// The setting after the queued changes.
pub(crate) fn is_enabled(host: &Host, cluster: &DbCluster) -> Result<bool> {
    Ok(setting_of(&Settings::read(&host.home.store()?)?, cluster))
}

fn setting_of(settings: &Settings, cluster: &DbCluster) -> bool {
    let queued = cluster.record.pending(None).fold(None, |earlier, task| match task {
        Task::SetIamAuthentication(is_on) => Some(*is_on),
        _ => earlier,
    });
    match (queued, &cluster.actual) {
        (None, Some(actual)) => settings.is_enabled(&actual.identity.id, Some(cluster.record.resource_id.as_str())),
        _ => queued == Some(true),
    }
}

pub(crate) fn set(step: &Step<'_>, is_on: bool) -> Result<()> {
    let setting = Setting::IamAuthentication(is_on);
    step.run(SetConfig { setting }).map(drop)
}
