//! Creates the Borealis cluster of a restore or a clone.

use anyhow::Result;
use api_service::Host;
use control_api::backups::StoreOptions;
use control_api::clusters::{CloneCluster, ClusterOptions, RestoreCluster, RestoreSource};
use control_api::instances::{MasterPrivileges, SetMasterUser};
use control_api::time::RecoveryTarget;
use control_api::{Call, Request};

use crate::model::aspect::Step;
use crate::model::backup_tasks::Restore;
use crate::model::records::ClusterRecord;

/// Refuses a state that cannot be restored.
pub(crate) fn check(host: &Host, name: &str, restore: &Restore) -> Result<()> {
    host.call(Call {
        is_dry_run: true,
        ..call(host, name, &ClusterRecord::default(), restore)
    })
    .map(drop)
}

pub(crate) fn create(step: &Step<'_>, restore: &Restore) -> Result<()> {
    let (cluster, record) = (&step.cluster.name, &step.cluster.record);
    step.create_with(|| step.host.call(call(step.host, cluster, record, restore)))?;
    if let Some((name, password)) = record
        .master_username
        .clone()
        .zip(restore.administrator_password.clone())
    {
        step.host.run(
            Some(cluster),
            SetMasterUser {
                name,
                password,
                database: None,
                privileges: MasterPrivileges::Unchanged,
            },
        )?;
    }
    Ok(())
}

fn call(host: &Host, name: &str, record: &ClusterRecord, restore: &Restore) -> Call {
    let (options, at, with_jobs) = (
        ClusterOptions {
            name: name.to_owned(),
            port: record.port,
            encryption: record.requested_key.clone(),
        },
        restore.at.map(RecoveryTarget::Time),
        false,
    );
    let request = match restore.url.as_ref().map(|url| url.absolute(&host.home)) {
        None => Request::of(CloneCluster {
            options,
            from: None,
            at,
            with_jobs,
        }),
        url => {
            let source = RestoreSource {
                url,
                link: None,
                at,
                snapshot: restore.snapshot.clone(),
                fetch_first: false,
                backup_key: None,
                store: StoreOptions::stored(),
            };
            Request::of(RestoreCluster {
                // A task of its own starts the backup.
                without_backup: true,
                options,
                source,
                with_jobs,
                with_configuration: false,
            })
        }
    };
    Call {
        cluster: restore.original.clone(),
        idempotency_key: None,
        is_dry_run: false,
        request,
    }
}
