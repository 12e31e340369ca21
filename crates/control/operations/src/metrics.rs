//! Operations on metric history and alarms.

use anyhow::Result;
use cluster_records::layout::{Cluster, FIRST_NAME};
use control_api::monitoring::{
    Alarm, EnableAlarmActions, GetMetrics, ListAlarms, MetricHistory, MonitoringRequest, RemoveAlarms, RevealAlarms,
    Scope, SetAlarm, SetAlarmState, SetDefaultAlarmTargets, TagAlarm,
};
use control_api::notifications::redacted;
use control_api::{Plan, fail, word};
use monitoring::alarms::Registry;
use serde_json::Value;

use crate::context::{Change, Context, Query};

/// How often a change is tried while other processes change the same alarms.
const ATTEMPTS_MAX: usize = 8;

pub(crate) fn dispatch(context: &Context<'_>, request: MonitoringRequest) -> Result<Value> {
    match request {
        MonitoringRequest::GetMetrics(request) => context.query(*request),
        MonitoringRequest::ListAlarms(request) => context.query(*request),
        MonitoringRequest::RevealAlarms(request) => context.query(*request),
        MonitoringRequest::SetAlarm(request) => context.change(*request),
        MonitoringRequest::RemoveAlarms(request) => context.change(*request),
        MonitoringRequest::EnableAlarmActions(request) => context.change(*request),
        MonitoringRequest::SetAlarmState(request) => context.change(*request),
        MonitoringRequest::TagAlarm(request) => context.change(*request),
        MonitoringRequest::SetDefaultAlarmTargets(request) => context.change(*request),
    }
}

impl Query for GetMetrics {
    fn run(self, context: &Context<'_>) -> Result<MetricHistory> {
        let is_of_hosts = self.queries.iter().all(|query| query.metric.scope() == Scope::Hosts);
        let cluster = match context.cluster {
            None if is_of_hosts => context.host()?,
            _ => Cluster::load(&context.layout()?)?,
        };
        monitoring::history::get(context.home, &cluster, self)
    }
}

impl Query for RevealAlarms {
    fn run(self, context: &Context<'_>) -> Result<Vec<Alarm>> {
        let mut alarms = uncommitted(context, |registry| Ok(registry.list()))?;
        if let Some(name) = context.cluster {
            context.layout()?;
            alarms.retain(|alarm| alarm.cluster.as_ref().is_none_or(|own| own == name));
        }
        Ok(alarms)
    }
}

impl Query for ListAlarms {
    fn run(self, context: &Context<'_>) -> Result<Vec<Alarm>> {
        RevealAlarms.run(context).map(redact_all)
    }
}

impl Change for SetAlarm {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        uncommitted(context, |registry| {
            registry.set(context.cluster.unwrap_or(FIRST_NAME), self)
        })?;
        Ok(Plan::new(format!(
            "set the alarm {} on {}",
            self.name, self.definition.condition
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Alarm> {
        committed(context, |registry| {
            registry.set(context.cluster.unwrap_or(FIRST_NAME), &self)
        })
        .map(redact)
    }
}

impl Change for RemoveAlarms {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        uncommitted(context, |registry| registry.remove(&self.names))?;
        Ok(Plan::new(format!("remove {}", phrase(&self.names))))
    }

    fn apply(self, context: &Context<'_>) -> Result<Vec<Alarm>> {
        committed(context, |registry| registry.remove(&self.names)).map(redact_all)
    }
}

impl Change for EnableAlarmActions {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        uncommitted(context, |registry| registry.mute(&self.names, !self.is_enabled))?;
        let verb = if self.is_enabled { "resume" } else { "stop" };
        Ok(Plan::new(format!(
            "{verb} the notifications of {}",
            phrase(&self.names)
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Vec<Alarm>> {
        committed(context, |registry| registry.mute(&self.names, !self.is_enabled)).map(redact_all)
    }
}

impl Change for SetAlarmState {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        uncommitted(context, |registry| {
            registry.transition(&self.name, self.state, &self.reason)
        })?;
        Ok(Plan::new(format!(
            "put the alarm {} into the state {} until its next evaluation",
            self.name,
            word(&self.state)
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Alarm> {
        committed(context, |registry| {
            registry.transition(&self.name, self.state, &self.reason)
        })
        .map(redact)
    }
}

impl Change for TagAlarm {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        uncommitted(context, |registry| registry.tag(self))?;
        Ok(Plan::new(format!("change the tags of the alarm {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<Alarm> {
        committed(context, |registry| registry.tag(&self)).map(redact)
    }
}

impl Change for SetDefaultAlarmTargets {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        uncommitted(context, |registry| registry.set_default_targets(&self.destinations))?;
        Ok(Plan::new(
            "replace the destinations of the default alarms of all clusters",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<Vec<String>> {
        committed(context, |registry| registry.set_default_targets(&self.destinations))?;
        Ok(self
            .destinations
            .iter()
            .map(|destination| redacted(destination))
            .collect())
    }
}

fn uncommitted<T>(context: &Context<'_>, work: impl FnOnce(&mut Registry<'_>) -> Result<T>) -> Result<T> {
    work(&mut Registry::load(context.home, &context.home.store()?)?)
}

fn committed<T>(context: &Context<'_>, change: impl Fn(&mut Registry<'_>) -> Result<T>) -> Result<T> {
    for _ in 0..ATTEMPTS_MAX {
        if let (result, true) = uncommitted(context, |registry| Ok((change(registry)?, registry.commit()?)))? {
            return Ok(result);
        }
    }
    fail!(Busy, "other processes keep changing the same alarm"; "try again")
}

fn redact(mut alarm: Alarm) -> Alarm {
    let targets = &mut alarm.definition.targets;
    for destination in [&mut targets.alarm, &mut targets.ok, &mut targets.insufficient_data]
        .into_iter()
        .flatten()
    {
        *destination = redacted(destination);
    }
    alarm
}

fn redact_all(alarms: Vec<Alarm>) -> Vec<Alarm> {
    alarms.into_iter().map(redact).collect()
}

fn phrase(names: &[String]) -> String {
    format!(
        "the alarm{} {}",
        if names.len() == 1 { "" } else { "s" },
        names.join(", ")
    )
}
