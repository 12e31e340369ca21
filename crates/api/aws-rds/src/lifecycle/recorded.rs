//! The parameters of clusters and instances that have no meaning here, and promise no protection. An event says so.

use anyhow::Result;
use api_service::{Call, Host, Input, refuse};
use cluster_records::events;
use control_api::clusters::Event;
use control_api::engine::{Dialect, EngineName};
use serde_json::{Value, json};

use crate::lifecycle::options::one_of;
use crate::model::aspect::{Aspect, Occasion, Step, extend};
use crate::model::db_cluster::DbCluster;
use crate::model::records::{InstanceRecord, Recorded};
use crate::model::tasks::Task;
use crate::networking::certificates;

const INVALID: &str = "InvalidParameterValue";
const MONITORING_INTERVALS: [i64; 7] = [0, 1, 5, 10, 15, 30, 60];
const LIFECYCLE_SUPPORT: [&str; 2] = [
    "open-source-rds-extended-support",
    "open-source-rds-extended-support-disabled",
];
const ARN_BYTES_MAX: usize = 2048;

pub(crate) struct RecordedSettings;

impl Aspect for RecordedSettings {
    fn configure_cluster(&self, call: &Call<'_>, _: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        configure(call.input, cluster.record.engine, &mut cluster.record.recorded)
    }

    fn configure_instance(
        &self,
        call: &Call<'_>,
        _: Occasion,
        cluster: &DbCluster,
        instance: &mut InstanceRecord,
    ) -> Result<Vec<Task>> {
        configure(call.input, cluster.record.engine, &mut instance.recorded)
    }

    fn describe_clusters(&self, _: &Host, described: &mut [(&DbCluster, Value)]) -> Result<()> {
        for (cluster, description) in described {
            let recorded = &cluster.record.recorded;
            extend(description, members(recorded, recorded));
            description["CertificateDetails"] =
                json!(recorded.certificate.as_ref().map(|name| json!({"CAIdentifier": name})));
        }
        Ok(())
    }

    fn describe_instances(&self, _: &Host, described: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        for (cluster, instance, description) in described {
            let (own, shared) = (&instance.recorded, &cluster.record.recorded);
            extend(description, members(own, shared));
            let certificate = own.certificate.as_ref().or(shared.certificate.as_ref());
            description["CACertificateIdentifier"] =
                certificate.map_or(certificates::IDENTIFIER, String::as_str).into();
        }
        Ok(())
    }
}

/// The step for [`Task::Announce`].
pub(crate) fn announce(step: &Step<'_>, message: &str) -> Result<()> {
    events::record(
        &step.host.home.store()?,
        &Event::now(&step.cluster.name, "settings-recorded", message),
    )
}

fn members(own: &Recorded, shared: &Recorded) -> Value {
    json!({
        "MonitoringInterval": own.monitoring_interval.or(shared.monitoring_interval).unwrap_or(0),
        "MonitoringRoleArn": own.monitoring_role.as_ref().or(shared.monitoring_role.as_ref()),
        "EngineLifecycleSupport": shared.lifecycle_support.as_deref().unwrap_or(LIFECYCLE_SUPPORT[0]),
        "EnabledCloudwatchLogsExports": (!shared.log_exports.is_empty()).then_some(&shared.log_exports),
    })
}

fn configure(input: Input<'_>, engine: EngineName, recorded: &mut Recorded) -> Result<Vec<Task>> {
    let before = recorded.clone();
    configure_monitoring(input, recorded)?;
    configure_exports(input, engine, recorded)?;
    if let Some(support) = one_of(input, "EngineLifecycleSupport", &LIFECYCLE_SUPPORT)? {
        recorded.lifecycle_support = Some(support.to_owned());
    }
    if let Some(name) = input.text("CACertificateIdentifier").filter(|name| !name.is_empty()) {
        let is_of_aws = certificates::OF_AWS.contains(&name);
        certificates::check((!is_of_aws).then_some(name))?;
        recorded.certificate = is_of_aws.then(|| name.to_owned());
    }
    let remarks = [
        (
            before.monitoring_interval != recorded.monitoring_interval && Some(0) < recorded.monitoring_interval,
            "Enhanced Monitoring is only recorded; the CloudWatch metrics have a sample for every second",
        ),
        (
            !recorded.log_exports.is_subset(&before.log_exports),
            "log exports are only recorded; DownloadDBLogFilePortion and `borealis logs` read the logs",
        ),
        (
            before.certificate != recorded.certificate && recorded.certificate.is_some(),
            "CACertificateIdentifier is only recorded; clients verify the server with tls/ca.crt, not with AWS's bundle",
        ),
    ];
    let applying = remarks.into_iter().filter(|(applies, _)| *applies);
    Ok(applying.map(|(_, remark)| Task::Announce(remark.to_owned())).collect())
}

fn configure_monitoring(input: Input<'_>, recorded: &mut Recorded) -> Result<()> {
    match input.integer("MonitoringInterval") {
        Some(seconds) if !MONITORING_INTERVALS.contains(&seconds) => {
            refuse!(INVALID, "MonitoringInterval must be one of {MONITORING_INTERVALS:?}.")
        }
        seconds => recorded.monitoring_interval = seconds.or(recorded.monitoring_interval),
    }
    match input.text("MonitoringRoleArn") {
        Some("") => recorded.monitoring_role = None,
        Some(arn) if !arn.starts_with("arn:") || ARN_BYTES_MAX < arn.len() => {
            refuse!(INVALID, "MonitoringRoleArn is not an ARN.")
        }
        Some(arn) => recorded.monitoring_role = Some(arn.to_owned()),
        None => {}
    }
    Ok(())
}

fn configure_exports(input: Input<'_>, engine: EngineName, recorded: &mut Recorded) -> Result<()> {
    let known: &[&str] = match engine.dialect() {
        Dialect::Postgresql => &["iam-db-auth-error", "instance", "postgresql"],
        Dialect::Mysql => &[
            "audit",
            "error",
            "general",
            "iam-db-auth-error",
            "instance",
            "slowquery",
        ],
    };
    let changed = |name| {
        input
            .structure("CloudwatchLogsExportConfiguration")
            .map(|change| change.texts(name))
    };
    let enabled = [
        input.texts("EnableCloudwatchLogsExports"),
        changed("EnableLogTypes").unwrap_or_default(),
    ]
    .concat();
    let disabled = changed("DisableLogTypes").unwrap_or_default();
    if enabled.iter().chain(&disabled).any(|name| !known.contains(name)) {
        refuse!(
            "InvalidParameterCombination",
            "The log types of this engine are {}.",
            known.join(", ")
        );
    }
    recorded.log_exports.retain(|name| !disabled.contains(&name.as_str()));
    recorded.log_exports.extend(enabled.into_iter().map(str::to_owned));
    Ok(())
}
