//! The alarms of a directory: the default alarms, overlaid with the records in the metadata store.
//!
//! Changes accumulate in one transaction, so a dry run makes the same calls as a change and only omits the commit.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use cluster_records::identity::Identity;
use cluster_records::layout::{Cluster, FIRST_NAME, Layout, Stage};
use cluster_records::{events, records};
use control_api::clusters::{ChangeTags, Event, Resource};
use control_api::monitoring::{
    Alarm, AlarmDefinition, AlarmState, AlarmTargets, Scope, SetAlarm, TagAlarm, Transition,
};
use control_api::time::Time;
use control_api::{error, require, word};
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{defaults, validation};
use crate::config::{ALARMS_MAX, ALARMS_PER_REQUEST_MAX, TRANSITIONS_MAX};
use crate::history;

const PREFIX: &str = "alarms/";
const NAMED_PREFIX: &str = "alarms/named/";
const DEFAULT_TARGETS_KEY: &str = "alarms/default-targets";

/// All alarms at one revision of the store, and the changes that are not committed yet.
pub struct Registry<'a> {
    store: &'a dyn Store,
    clusters: BTreeMap<String, Cluster>,
    entries: BTreeMap<String, Entry>,
    default_targets: Vec<String>,
    transaction: Transaction,
}

#[derive(Default)]
struct Entry {
    default: Option<Rule>,
    record: Record,
    /// Zero if the record is not stored.
    revision: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<Rule>,
    is_muted: bool,
    tags: BTreeMap<String, String>,
    history: Vec<Transition>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Rule {
    cluster: Option<String>,
    /// An instance is named by its lineage.
    definition: AlarmDefinition,
    defined_at: Option<Time>,
}

impl<'a> Registry<'a> {
    /// Reads all alarms.
    pub fn load(home: &Layout, store: &'a dyn Store) -> Result<Registry<'a>> {
        let stored = records::read(store, PREFIX)?;
        let present = home
            .clusters()?
            .into_iter()
            .filter(|(_, cluster)| cluster.stage() != Stage::Removed);
        let clusters = BTreeMap::from_iter(present.map(|(layout, cluster)| (layout.name().to_owned(), cluster)));
        let (mut entries, mut default_targets) = (BTreeMap::<String, Entry>::new(), Vec::new());
        for cluster in clusters.keys().map(Some).chain([None]) {
            for (name, definition) in defaults::of(cluster.map(String::as_str)) {
                entries.entry(name).or_default().default = Some(Rule {
                    cluster: cluster.cloned(),
                    definition,
                    defined_at: None,
                });
            }
        }
        for stored in &stored {
            if let Some(name) = stored.key.strip_prefix(NAMED_PREFIX) {
                let entry = entries.entry(name.to_owned()).or_default();
                (entry.record, entry.revision) = (records::parse(stored)?, stored.revision);
            } else if stored.key == DEFAULT_TARGETS_KEY {
                default_targets = records::parse(stored)?;
            }
        }
        Ok(Registry {
            store,
            clusters,
            entries,
            default_targets,
            transaction: Transaction::default(),
        })
    }

    /// All alarms, by name.
    pub fn list(&self) -> Vec<Alarm> {
        self.list_with_lineages()
            .map(|alarm| self.with_instance_name(alarm))
            .collect()
    }

    /// Creates an alarm, or replaces its definition.
    pub fn set(&mut self, cluster: &str, request: &SetAlarm) -> Result<Alarm> {
        let SetAlarm {
            name,
            mut definition,
            tags,
        } = request.clone();
        validation::check_alarm(self.store, &name, &definition)?;
        let others = self
            .entries
            .iter()
            .filter(|(other, entry)| **other != name && entry.record.rule.is_some());
        require!(others.count() < ALARMS_MAX, LimitExceeded, "there are {ALARMS_MAX} alarms, which is the limit";
            "`borealis alarm remove NAME` removes one");
        let query = &mut definition.condition.query;
        let cluster = (query.metric.scope() != Scope::Hosts).then(|| cluster.to_owned());
        if let Some(name) = &cluster {
            let missing =
                || error!(NotFound, "there is no cluster {name:?}"; "`borealis cluster list` shows the clusters");
            history::resolve_instance(self.clusters.get(name).ok_or_else(missing)?, query)?;
        }
        let entry = self.entries.entry(name.clone()).or_default();
        require!(entry.default.as_ref().is_none_or(|default| default.cluster == cluster), InvalidArgument,
            "{name} is a default alarm of another cluster or of the hosts"; "name its cluster with --cluster, or choose another name");
        entry.record.add_tags(tags)?;
        entry.record.is_muted = definition.is_muted;
        entry.record.rule = Some(Rule {
            cluster,
            definition,
            defined_at: Some(Time::now()),
        });
        self.save(&name)
    }

    /// Removes alarms, and returns them as they were.
    pub fn remove(&mut self, names: &[String]) -> Result<Vec<Alarm>> {
        let remove = |name: &String| {
            let alarm = self.get(name)?;
            require!(alarm.defined_at.is_some(), InvalidState, "{name} is a default alarm, and cannot be removed";
                "`borealis alarm mute {name}` stops its notifications");
            match alarm.is_default {
                true => self.update(name, |record| record.rule = None).map(drop)?,
                false => self.delete(name),
            }
            Ok(alarm)
        };
        distinct(names)?.into_iter().map(remove).collect()
    }

    /// Stops or resumes the notifications of alarms.
    pub fn mute(&mut self, names: &[String], is_muted: bool) -> Result<Vec<Alarm>> {
        distinct(names)?
            .into_iter()
            .map(|name| self.update(name, |record| record.is_muted = is_muted))
            .collect()
    }

    /// Changes an alarm's tags.
    pub fn tag(&mut self, TagAlarm { name, set, remove }: &TagAlarm) -> Result<Alarm> {
        let record = self.record(name)?;
        record.tags.retain(|key, _| !remove.contains(key));
        record.add_tags(set.clone())?;
        self.save(name)
    }

    /// Moves an alarm to a state. If that is a change, it is recorded as an event and sent to the alarm's destinations.
    pub fn transition(&mut self, name: &str, to: AlarmState, reason: &str) -> Result<Alarm> {
        validation::check_reason(reason)?;
        let alarm = self.get(name)?;
        if alarm.state == to {
            return Ok(alarm);
        }
        let transition = Transition {
            time: Time::now(),
            from: alarm.state,
            to,
            reason: reason.to_owned(),
        };
        let (subject, message) = (format!("{}: {name}", to.code()), notification(&alarm, &transition));
        for destination in alarm
            .definition
            .targets
            .of(to)
            .iter()
            .filter(|_| !alarm.definition.is_muted)
        {
            notifications::enqueue(self.store, &mut self.transaction, destination, &subject, &message)?;
        }
        let text = format!("the alarm {name} is in the state {}: {reason}", word(&to));
        events::add(
            &mut self.transaction,
            &Event::now(alarm.cluster.as_deref().unwrap_or(FIRST_NAME), "alarm", text),
        )?;
        self.update(name, |record| {
            record.history.push(transition);
            record
                .history
                .drain(..record.history.len().saturating_sub(TRANSITIONS_MAX));
        })
    }

    /// Sets the destinations of the default alarms that have none of their own.
    pub fn set_default_targets(&mut self, destinations: &[String]) -> Result<()> {
        validation::check_destinations(self.store, destinations)?;
        self.transaction
            .put
            .push((DEFAULT_TARGETS_KEY.to_owned(), serde_json::to_string(destinations)?));
        Ok(())
    }

    /// Commits the changes. Returns `false`, and discards them, if another process has changed one of the same alarms.
    pub fn commit(&mut self) -> Result<bool> {
        let transaction = std::mem::take(&mut self.transaction);
        let is_empty = transaction.put.is_empty() && transaction.delete.is_empty();
        Ok(is_empty || records::try_commit(self.store, &transaction)?.is_some())
    }

    /// Deletes the states of the default alarms of removed clusters.
    pub(super) fn delete_orphans(&mut self) {
        let orphans = self.entries.iter().filter(|(_, entry)| entry.rule().is_none());
        for name in Vec::from_iter(orphans.map(|(name, _)| name.clone()).take(ALARMS_PER_REQUEST_MAX)) {
            self.delete(&name);
        }
    }

    pub(super) fn list_with_lineages(&self) -> impl Iterator<Item = Alarm> {
        self.entries.keys().filter_map(|name| self.describe(name))
    }

    pub(super) fn cluster_of(&self, alarm: &Alarm) -> Option<&Cluster> {
        self.clusters.get(alarm.cluster.as_ref()?)
    }

    fn get(&self, name: &str) -> Result<Alarm> {
        Ok(self.with_instance_name(self.describe(name).ok_or_else(|| not_found(name))?))
    }

    fn describe(&self, name: &str) -> Option<Alarm> {
        let entry = self.entries.get(name)?;
        let Rule {
            cluster,
            mut definition,
            defined_at,
        } = entry.rule()?.clone();
        let (record, is_default) = (&entry.record, entry.default.is_some());
        definition.is_muted = record.is_muted;
        if is_default && definition.targets.all().next().is_none() {
            definition.targets = AlarmTargets::on_alarm_and_ok(&self.default_targets);
        }
        let initial = if is_default {
            AlarmState::Ok
        } else {
            AlarmState::InsufficientData
        };
        Some(Alarm {
            name: name.to_owned(),
            cluster,
            definition,
            defined_at,
            is_default,
            tags: record.tags.clone(),
            state: record.history.last().map_or(initial, |transition| transition.to),
            history: record.history.clone(),
        })
    }

    fn with_instance_name(&self, mut alarm: Alarm) -> Alarm {
        if let Some(cluster) = self.cluster_of(&alarm) {
            history::name_instance(cluster, &mut alarm.definition.condition.query);
        }
        alarm
    }

    fn record(&mut self, name: &str) -> Result<&mut Record> {
        Ok(&mut self.entries.get_mut(name).ok_or_else(|| not_found(name))?.record)
    }

    fn update(&mut self, name: &str, change: impl FnOnce(&mut Record)) -> Result<Alarm> {
        change(self.record(name)?);
        self.save(name)
    }

    fn save(&mut self, name: &str) -> Result<Alarm> {
        let key = self.expect_unchanged(name);
        self.transaction
            .put
            .push((key, serde_json::to_string(&self.entries[name].record)?));
        self.get(name)
    }

    fn delete(&mut self, name: &str) {
        let key = self.expect_unchanged(name);
        self.transaction.delete.push(key);
    }

    /// Returns the alarm's key.
    fn expect_unchanged(&mut self, name: &str) -> String {
        let key = format!("{NAMED_PREFIX}{name}");
        self.transaction.expect.push((key.clone(), self.entries[name].revision));
        key
    }
}

impl Entry {
    fn rule(&self) -> Option<&Rule> {
        self.record.rule.as_ref().or(self.default.as_ref())
    }
}

impl Record {
    /// An alarm's tags have the same limits as a cluster's.
    fn add_tags(&mut self, set: BTreeMap<String, String>) -> Result<()> {
        let mut identity = Identity {
            tags: self.tags.clone(),
            ..Identity::default()
        };
        identity.change_tags(&ChangeTags {
            resource: Resource::Cluster,
            set,
            remove: Vec::new(),
        })?;
        self.tags = identity.tags;
        Ok(())
    }
}

fn distinct(names: &[String]) -> Result<BTreeSet<&String>> {
    require!(
        names.len() <= ALARMS_PER_REQUEST_MAX,
        InvalidArgument,
        "a request names at most {ALARMS_PER_REQUEST_MAX} alarms"
    );
    Ok(names.iter().collect())
}

fn not_found(name: &str) -> control_api::Error {
    error!(NotFound, "there is no alarm {name:?}"; "`borealis alarm list` shows the alarms")
}

/// The member names are those of CloudWatch's notifications.
fn notification(alarm: &Alarm, transition: &Transition) -> Value {
    let condition = &alarm.definition.condition;
    let dimensions = alarm
        .cluster
        .iter()
        .map(|name| json!({"name": "DBClusterIdentifier", "value": name}));
    json!({
        "AlarmName": alarm.name,
        "AlarmDescription": alarm.definition.description,
        "OldStateValue": transition.from.code(),
        "NewStateValue": transition.to.code(),
        "NewStateReason": transition.reason,
        "StateChangeTime": transition.time,
        "Trigger": {
            "Namespace": condition.query.metric.namespace(),
            "MetricName": condition.query.metric,
            "Dimensions": Vec::from_iter(dimensions),
            "Period": condition.query.period_seconds,
            "EvaluationPeriods": condition.periods,
            "Threshold": condition.threshold,
        },
    })
}
