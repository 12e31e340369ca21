//! Evaluates the alarms that are due, and commits their changes of state.

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::monitoring::{Alarm, AlarmState, Series};
use control_api::time::Time;
use metadata_store::Connection;

use super::decision;
use super::registry::Registry;
use crate::files::Selection;
use crate::history;
use crate::ring::Resolution;

/// The newest seconds are left out, because a host may not have recorded them yet.
const DELAY_SECONDS: i64 = 2;

/// Remembers which minute was evaluated last.
#[derive(Default)]
pub struct Evaluator {
    minute: i64,
}

impl Evaluator {
    /// Evaluates the alarms with periods below a minute, and the others if a minute has ended.
    pub fn run(&mut self, home: &Layout) -> Result<()> {
        // Opening the store's file would obstruct a control process that is starting.
        let store = Connection::without_file(&home.control_socket());
        let mut registry = Registry::load(home, &store)?;
        let now = Time::now().0.as_second() - DELAY_SECONDS;
        let minute = Resolution::Minutes.floor(now);
        let is_due = |alarm: &Alarm| minute != self.minute || resolution(alarm) == Resolution::Seconds;
        let alarms: Vec<Alarm> = registry.list_with_lineages().filter(is_due).collect();
        let selections = Vec::from_iter(alarms.iter().map(|alarm| selection(&registry, alarm, now)));
        let history = history::read(home, &selections)?;
        for ((alarm, selection), series) in alarms.iter().zip(&selections).zip(&history.series) {
            let (condition, values) = (&alarm.definition.condition, values(selection, series));
            // A default alarm clears when its subject is gone, such as the last reader or the server of a stopped cluster.
            let is_moot = alarm.defined_at.is_none() && series.values.is_empty() && history.missing_hosts.is_empty();
            let state = if is_moot {
                Some(AlarmState::Ok)
            } else {
                decision::decide(condition, &values)
            };
            if let Some(state) = state.filter(|state| *state != alarm.state) {
                registry.transition(&alarm.name, state, &decision::reason(condition, &values))?;
                // An alarm that was changed meanwhile waits for its next evaluation.
                if registry.commit()? {
                    tracing::info!(alarm = alarm.name, state = state.code(), "alarm.transition");
                }
            }
        }
        self.minute = minute;
        registry.delete_orphans();
        registry.commit().map(drop)
    }
}

fn resolution(alarm: &Alarm) -> Resolution {
    Resolution::for_period(alarm.definition.condition.query.period_seconds)
}

/// The alarm's latest complete periods. A removed cluster has no ID, and so no samples.
fn selection(registry: &Registry<'_>, alarm: &Alarm, now: i64) -> Selection {
    let (condition, end) = (&alarm.definition.condition, resolution(alarm).floor(now));
    Selection {
        cluster_id: registry
            .cluster_of(alarm)
            .map(|cluster| cluster.identity.id.clone())
            .unwrap_or_default(),
        query: condition.query.clone(),
        times: end - i64::from(condition.periods) * i64::from(condition.query.period_seconds)..end,
    }
}

fn values(selection: &Selection, series: &Series) -> Vec<Option<f64>> {
    let starts = selection.times.clone().step_by(selection.query.period_seconds as usize);
    starts
        .map(|start| {
            series
                .times
                .binary_search(&start)
                .ok()
                .map(|index| series.values[index])
        })
        .collect()
}
