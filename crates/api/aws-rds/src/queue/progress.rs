//! How the end of a task changes a cluster's record, and which event it causes.

use control_api::clusters::{Event, SourceKind};

use crate::model::records::{ClusterRecord, Failure};
use crate::model::tasks::{Status, Task, Work};

/// Whether the queue still begins with the first task of this work. A former coordinator may have finished it.
pub(crate) fn is_next(record: &ClusterRecord, work: &Work) -> bool {
    record
        .queue
        .first()
        .is_some_and(|first| (&first.id, first.tasks.len()) == (&work.id, work.tasks.len()))
}

/// Takes the next task out of the queue, and if it has failed, those that depend on it. Returns the event of a failure or of completed work.
pub(crate) fn advance(name: &str, record: &mut ClusterRecord, error: Option<&str>) -> Option<Event> {
    let mut work = record.queue.remove(0);
    let (task, event) = (work.tasks.remove(0), event_of(name, record, &work, error));
    if task.applies_secret() {
        record.is_secret_impaired = error.is_some();
    }
    match error {
        None => complete(record, &work, task),
        Some(_) => abandon(record, &mut work, &task),
    }
    if !work.tasks.is_empty() {
        record.queue.insert(0, work.clone());
    }
    if error.is_none() && (work.has_failed || !work.tasks.is_empty()) {
        return None;
    }
    let failure = match &work.instance {
        Some(id) => record.instance_mut(id).map(|instance| &mut instance.failure),
        None => Some(&mut record.failure),
    };
    if let Some(failure) = failure.filter(|failure| !failure.as_ref().is_some_and(|earlier| earlier.is_final)) {
        *failure = error.map(|message| Failure {
            message: message.to_owned(),
            is_final: work.status == Status::Creating,
        });
    }
    event
}

fn abandon(record: &mut ClusterRecord, work: &mut Work, failed: &Task) {
    // The window that could not be turned off is still described.
    record.has_backtrack_window |= matches!(failed, Task::SetBacktrackWindow(0));
    let is_modification = matches!(
        work.status,
        Status::Modifying | Status::ResettingMasterCredentials | Status::Upgrading
    );
    work.tasks.retain(|task| is_modification && task.is_independent());
    work.has_failed = true;
}

fn complete(record: &mut ClusterRecord, work: &Work, task: Task) {
    let Some(id) = &work.instance else {
        return;
    };
    match (task, record.instance_mut(id)) {
        (Task::StartInstance, _) => record.is_dormant = false,
        (Task::RenameInstance(identifier), Some(instance)) => instance.identifier = identifier,
        (Task::RemoveInstance, instance) => {
            // Its group may have set a parameter that all instances share.
            if instance.is_some_and(|instance| instance.parameter_group.is_some()) {
                let reapply = Work {
                    id: work.id.clone() + "-parameters",
                    status: Status::Available,
                    instance: None,
                    tasks: vec![Task::ApplyParameters],
                    has_failed: false,
                };
                record.queue.insert(0, reapply);
            }
            record.instances.retain(|instance| instance.resource_id != *id);
            record.queue.retain(|later| later.instance != work.instance);
        }
        _ => {}
    }
}

/// The typed operations record their own events, which suffice for the other kinds of work.
fn event_of(name: &str, record: &ClusterRecord, work: &Work, error: Option<&str>) -> Option<Event> {
    let noun = if work.instance.is_some() { "instance" } else { "cluster" };
    let outcome = match work.status {
        _ if error.is_some() => "action-failed",
        Status::Creating => "created",
        Status::Deleting => "deleted",
        Status::Rebooting => "rebooted",
        Status::Modifying => "modified",
        _ => return None,
    };
    let message = match error {
        Some(error) => format!("An action failed while the DB {noun} was {}: {error}", work.status),
        None => format!("DB {noun} {outcome}"),
    };
    let event = Event::now(name, &format!("{noun}-{outcome}"), message);
    Some(match work.instance.as_ref().and_then(|id| record.instance(id)) {
        Some(instance) => event.about(SourceKind::Instance, &instance.identifier),
        None => event,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queued(statuses: &[Status]) -> ClusterRecord {
        let work = |&status: &Status| Work {
            id: status.to_string(),
            status,
            instance: None,
            tasks: vec![Task::StopCluster, Task::RemoveCluster],
            has_failed: false,
        };
        ClusterRecord {
            queue: statuses.iter().map(work).collect(),
            ..ClusterRecord::default()
        }
    }

    #[test]
    fn a_failure_drops_the_rest_of_its_work_and_lasts_until_other_work_succeeds() {
        let mut record = queued(&[Status::Deleting, Status::Modifying]);
        let later = record.queue[1].clone();
        let event = advance("shop", &mut record, Some("no space")).expect("a failure has an event");
        assert_eq!(
            event.message,
            "An action failed while the DB cluster was deleting: no space"
        );
        assert!(is_next(&record, &later));
        assert!(advance("shop", &mut record, None).is_none());
        assert!(!is_next(&record, &later));
        assert!(record.failure.is_some());
        advance("shop", &mut record, None);
        assert!(record.failure.is_none());
    }

    #[test]
    fn independent_settings_are_applied_after_a_failure_and_do_not_hide_it() {
        let mut record = queued(&[Status::ResettingMasterCredentials]);
        record.queue[0].tasks = vec![
            Task::SetMasterUser { password: None },
            Task::UpgradeEngine(None),
            Task::ApplyParameters,
        ];
        assert!(advance("shop", &mut record, Some("refused")).is_some());
        assert!(matches!(record.queue[0].tasks[..], [Task::ApplyParameters]));
        assert!(advance("shop", &mut record, None).is_none());
        assert!(record.queue.is_empty() && record.failure.is_some() && record.is_secret_impaired);
    }

    #[test]
    fn a_failed_creation_keeps_its_cause() {
        let mut record = queued(&[Status::Creating, Status::Modifying]);
        advance("shop", &mut record, Some("cause"));
        advance("shop", &mut record, Some("consequence"));
        assert!(
            record
                .failure
                .is_some_and(|failure| failure.is_final && failure.message == "cause")
        );
    }
}
