//! Operations on metric history and alarms.

mod alarms;
mod catalog;
mod history;

pub use alarms::{
    Alarm, AlarmDefinition, AlarmState, AlarmTargets, Comparison, Condition, EnableAlarmActions, ListAlarms,
    MissingData, RemoveAlarms, RevealAlarms, SetAlarm, SetAlarmState, SetDefaultAlarmTargets, TagAlarm, Transition,
};
pub use catalog::{Metric, Scope, Unit};
pub use history::{GetMetrics, MetricHistory, MetricQuery, POINTS_MAX, QUERIES_MAX, Series, Statistic, Subject};

operations! {
    /// An operation on metric history and alarms.
    MonitoringRequest {
        Query GetMetrics -> MetricHistory;
        Query ListAlarms -> Vec<Alarm>;
        Query RevealAlarms -> Vec<Alarm>;
        Change SetAlarm -> Alarm;
        Change RemoveAlarms -> Vec<Alarm>;
        Change EnableAlarmActions -> Vec<Alarm>;
        Change SetAlarmState -> Alarm;
        Change TagAlarm -> Alarm;
        Change SetDefaultAlarmTargets -> Vec<String>;
    }
}
