//! The parameters of clusters and instances that belong to no larger feature.

use anyhow::Result;
use api_service::{Call, Input, refuse};
use control_api::instances::TIER_MAX;

use crate::model::aspect::{Aspect, Occasion};
use crate::model::db_cluster::DbCluster;
use crate::model::records::InstanceRecord;
use crate::model::tag_sets::{self, TagChange};
use crate::model::tasks::Task;
use crate::model::zones;

pub(crate) const STANDARD_STORAGE: &str = "aurora";
pub(crate) const IO_OPTIMIZED_STORAGE: &str = "aurora-iopt1";
pub(crate) const INSIGHTS_RETENTION_DAYS: i64 = 7;

pub(crate) struct Options;

impl Aspect for Options {
    fn configure_cluster(&self, call: &Call<'_>, _: Occasion, cluster: &mut DbCluster) -> Result<Vec<Task>> {
        let (input, record) = (call.input, &mut cluster.record);
        one_of(input, "EngineMode", &["provisioned"])?;
        one_of(input, "ClusterScalabilityType", &["standard"])?;
        input
            .texts("AvailabilityZones")
            .iter()
            .try_for_each(|zone| zones::check(call.host, zone))?;
        if let Some(storage) = one_of(input, "StorageType", &[STANDARD_STORAGE, IO_OPTIMIZED_STORAGE])? {
            record.is_io_optimized = storage == IO_OPTIMIZED_STORAGE;
        }
        record.has_http_endpoint = input.flag("EnableHttpEndpoint").unwrap_or(record.has_http_endpoint);
        record.has_insights = insights(input)?.unwrap_or(record.has_insights);
        let protection = input
            .flag("DeletionProtection")
            .filter(|is_on| *is_on != cluster.is_protected());
        Ok(tagging(input)?
            .into_iter()
            .chain(protection.map(Task::SetDeletionProtection))
            .collect())
    }

    fn configure_instance(
        &self,
        call: &Call<'_>,
        _: Occasion,
        _: &DbCluster,
        instance: &mut InstanceRecord,
    ) -> Result<Vec<Task>> {
        instance.has_insights = insights(call.input)?.unwrap_or(instance.has_insights);
        let tier = call.input.integer_within("PromotionTier", 0, TIER_MAX)?;
        Ok(tagging(call.input)?
            .into_iter()
            .chain(tier.map(Task::SetPromotionTier))
            .collect())
    }
}

fn tagging(input: Input<'_>) -> Result<Option<Task>> {
    let tags = tag_sets::parse(input)?;
    Ok((!tags.is_empty()).then(|| Task::ChangeTags(TagChange::setting(tags))))
}

fn insights(input: Input<'_>) -> Result<Option<bool>> {
    one_of(input, "DatabaseInsightsMode", &["standard"])?;
    if !matches!(
        input.integer("PerformanceInsightsRetentionPeriod"),
        None | Some(0 | INSIGHTS_RETENTION_DAYS)
    ) {
        refuse!(
            "InvalidParameterValue",
            "PerformanceInsightsRetentionPeriod must be {INSIGHTS_RETENTION_DAYS} in Borealis."
        );
    }
    Ok(input.flag("EnablePerformanceInsights"))
}

/// An empty text stands for the first of the supported values, which is the default.
pub(crate) fn one_of<'a>(input: Input<'a>, parameter: &str, supported: &[&'a str]) -> Result<Option<&'a str>> {
    match input.text(parameter) {
        Some("") => Ok(supported.first().copied()),
        Some(value) if !supported.contains(&value) => {
            refuse!(
                "InvalidParameterValue",
                "{parameter} must be {} in Borealis.",
                supported.join(" or ")
            )
        }
        value => Ok(value),
    }
}
