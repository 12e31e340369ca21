//! Alarms: conditions on the metric history, and the destinations that are notified when their state changes.
//!
//! A URL may contain a token. Only [`RevealAlarms`] returns complete URLs, and the types that hold them are not `Debug`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::catalog::Scope;
use super::history::{MetricQuery, Subject};
use crate::time::Time;
use crate::word::word;

/// Lists all alarms, or those of the named cluster and of the hosts.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListAlarms;

/// The same with complete URLs, for administrators.
#[derive(Clone, Serialize, Deserialize)]
pub struct RevealAlarms;

/// Creates an alarm on the call's cluster, or replaces an alarm's definition and keeps its state.
#[derive(Clone, Serialize, Deserialize)]
pub struct SetAlarm {
    /// Its name, which is unique among all clusters.
    pub name: String,
    /// Its definition.
    pub definition: AlarmDefinition,
    /// Tags that are added to it.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
}

/// Removes alarms. A default alarm that was changed returns to its default definition.
#[derive(Clone, Serialize, Deserialize)]
pub struct RemoveAlarms {
    /// Their names.
    pub names: Vec<String>,
}

/// Mutes or unmutes alarms. A muted alarm is still evaluated.
#[derive(Clone, Serialize, Deserialize)]
pub struct EnableAlarmActions {
    /// Their names.
    pub names: Vec<String>,
    /// Whether they notify their destinations.
    pub is_enabled: bool,
}

/// Sets an alarm's state until its next evaluation, to test its notifications.
#[derive(Clone, Serialize, Deserialize)]
pub struct SetAlarmState {
    /// Its name.
    pub name: String,
    /// The state.
    pub state: AlarmState,
    /// The reason that the notification gives.
    pub reason: String,
}

/// Changes an alarm's tags.
#[derive(Clone, Serialize, Deserialize)]
pub struct TagAlarm {
    /// Its name.
    pub name: String,
    /// The tags to add or replace.
    pub set: BTreeMap<String, String>,
    /// The keys to remove.
    pub remove: Vec<String>,
}

/// Sets the destinations of the default alarms of all present and future clusters.
#[derive(Clone, Serialize, Deserialize)]
pub struct SetDefaultAlarmTargets {
    /// URLs or topic ARNs.
    pub destinations: Vec<String>,
}

/// An alarm and its state.
#[derive(Clone, Serialize, Deserialize)]
pub struct Alarm {
    /// Its name.
    pub name: String,
    /// Its cluster, unless its metric describes the hosts.
    pub cluster: Option<String>,
    /// Its definition.
    pub definition: AlarmDefinition,
    /// When the definition was set. A default definition has no such time.
    pub defined_at: Option<Time>,
    /// Borealis provides an alarm of this name.
    pub is_default: bool,
    /// The operator's labels.
    pub tags: BTreeMap<String, String>,
    /// Its state.
    pub state: AlarmState,
    /// Its latest changes of state, oldest first.
    pub history: Vec<Transition>,
}

/// What an alarm watches, and what it notifies.
#[derive(Clone, Serialize, Deserialize)]
pub struct AlarmDefinition {
    /// What it means.
    #[serde(default)]
    pub description: String,
    /// When it fires.
    pub condition: Condition,
    /// The destinations of its notifications.
    #[serde(default)]
    pub targets: AlarmTargets,
    /// It sends no notifications.
    #[serde(default)]
    pub is_muted: bool,
    /// Values that a front end stores with the definition. They have no effect.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// An alarm fires if enough of the latest periods breach a threshold.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Condition {
    /// The value of a period.
    pub query: MetricQuery,
    /// How a breaching value relates to the threshold.
    pub comparison: Comparison,
    /// The threshold, in the metric's unit.
    pub threshold: f64,
    /// How many of the latest periods are evaluated.
    pub periods: u32,
    /// How many of them must breach; by default, all.
    pub breaching_periods: Option<u32>,
    /// How a period without samples is treated.
    #[serde(default)]
    pub missing_data: MissingData,
}

/// How a value relates to a threshold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names are those of the relations")]
pub enum Comparison {
    Above,
    AtLeast,
    Below,
    AtMost,
}

/// How a period without samples is treated.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MissingData {
    /// The other periods decide. Without any, the state is `insufficient-data`.
    #[default]
    Missing,
    /// The state is kept, unless the other periods are enough to decide it.
    Ignore,
    /// It breaches the threshold.
    Breaching,
    /// It does not breach the threshold.
    NotBreaching,
}

/// The URLs and topic ARNs that are notified when an alarm enters each state.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the names are those of the states")]
pub struct AlarmTargets {
    pub alarm: Vec<String>,
    pub ok: Vec<String>,
    pub insufficient_data: Vec<String>,
}

/// The state of an alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AlarmState {
    /// The condition does not hold.
    Ok,
    /// The condition holds.
    Alarm,
    /// The alarm is new, or its metric has no samples.
    InsufficientData,
}

/// A change of an alarm's state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Transition {
    /// When it happened.
    pub time: Time,
    /// The previous state.
    pub from: AlarmState,
    /// The new state.
    pub to: AlarmState,
    /// Why, as a sentence.
    pub reason: String,
}

impl AlarmTargets {
    /// These destinations learn when the alarm fires and when it clears.
    pub fn on_alarm_and_ok(destinations: &[String]) -> AlarmTargets {
        AlarmTargets {
            alarm: destinations.to_vec(),
            ok: destinations.to_vec(),
            insufficient_data: Vec::new(),
        }
    }

    /// The destinations for one state.
    pub fn of(&self, state: AlarmState) -> &[String] {
        match state {
            AlarmState::Ok => &self.ok,
            AlarmState::Alarm => &self.alarm,
            AlarmState::InsufficientData => &self.insufficient_data,
        }
    }

    /// The destinations for all states.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        AlarmState::ALL.into_iter().flat_map(|state| self.of(state))
    }
}

impl AlarmState {
    /// All states.
    pub const ALL: [AlarmState; 3] = [AlarmState::Ok, AlarmState::Alarm, AlarmState::InsufficientData];

    /// Its name in CloudWatch and in notifications.
    pub const fn code(self) -> &'static str {
        match self {
            AlarmState::Ok => "OK",
            AlarmState::Alarm => "ALARM",
            AlarmState::InsufficientData => "INSUFFICIENT_DATA",
        }
    }
}

impl Condition {
    /// How many periods must breach.
    pub fn required_periods(&self) -> u32 {
        self.breaching_periods.unwrap_or(self.periods)
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&word(self).replace('-', " "))
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Condition {
            query,
            comparison,
            threshold,
            periods,
            ..
        } = self;
        write!(out, "{} {}", word(&query.statistic), query.metric.name())?;
        match &query.subject {
            _ if query.metric.scope() != Scope::Instance => {}
            Subject::Cluster => {}
            Subject::Instance(name) => write!(out, " of {name}")?,
            role => write!(out, " of the {}", word(role))?,
        }
        let (required, seconds) = (self.required_periods(), query.period_seconds);
        write!(
            out,
            " {comparison} {threshold} in {required} of {periods} periods of {seconds}s"
        )
    }
}
