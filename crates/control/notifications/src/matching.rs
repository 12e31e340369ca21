//! Gives an event its category and its source, and decides which filters admit it.

use control_api::clusters::{Event, SourceKind};
use control_api::notifications::{Category, EventFilter};

/// An event has the first category for which its kind contains one of the texts.
const CATEGORIES: &[(Category, &[&str])] = &[
    (
        Category::Failure,
        &["failed", "conflict", "key-unavailable", "invalidated"],
    ),
    (Category::Notification, &["alarm", "job-"]),
    (
        Category::Failover,
        &[
            "fail-over",
            "failover",
            "switch-over",
            "switchover",
            "writer-changed",
            "writer-failed",
            "writers-recovered",
        ],
    ),
    (Category::Backtrack, &["backtrack"]),
    (
        Category::ConfigurationChange,
        &[
            "set-",
            "config",
            "settings",
            "parameter",
            "modif",
            "endpoint",
            "reader",
            "renam",
            "region",
            "global-database",
            "encryption",
            "key-rotation",
            "password",
        ],
    ),
    (
        Category::Availability,
        &["start", "stop", "reboot", "daemon", "zone", "writer-"],
    ),
    (Category::Deletion, &["deleted"]),
    (Category::Restoration, &["restor", "clone"]),
    (Category::Backup, &["snapshot", "backup", "back-up", "export"]),
    (Category::Maintenance, &["maintenance", "upgrade", "storage", "host"]),
    (Category::Creation, &["created"]),
];

/// The category of an event.
pub fn category(event: &Event) -> Category {
    let kind = match event.kind.as_str() {
        // The message of a job's event begins with the job's kind.
        "job-succeeded" => match event.message.split(' ').next().unwrap_or_default() {
            "create" => "created",
            "remove" => "deleted",
            job => job,
        },
        kind => kind,
    };
    let found = CATEGORIES
        .iter()
        .find(|(_, texts)| texts.iter().any(|text| kind.contains(text)));
    found.map_or(Category::Notification, |(category, _)| *category)
}

/// The kind and the name of an event's source, which is its cluster unless it names another.
pub fn source(event: &Event) -> (SourceKind, &str) {
    match &event.source {
        Some(source) => (source.kind, &source.name),
        None => (SourceKind::Cluster, &event.cluster),
    }
}

/// Whether an event meets all conditions of a filter.
pub fn admits(filter: &EventFilter, event: &Event) -> bool {
    let name = match (filter.source_kind, source(event)) {
        (None, _) => &event.cluster,
        (Some(wanted), (kind, name)) if wanted == kind => name,
        _ => return false,
    };
    (filter.sources.is_empty() || filter.sources.contains(name))
        && (filter.categories.is_empty() || filter.categories.contains(&category(event)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_decides_the_category() {
        for (kind, expected) in [
            ("writer-changed", Category::Failover),
            ("job-failed", Category::Failure),
            ("job-succeeded", Category::Restoration),
            ("restore-settings", Category::ConfigurationChange),
            ("restore-zone", Category::Availability),
            ("create-snapshot", Category::Backup),
            ("snapshot-deleted", Category::Deletion),
            ("job-started", Category::Notification),
            ("remove-reader", Category::ConfigurationChange),
            ("remove-subscription", Category::Notification),
        ] {
            assert_eq!(category(&Event::now("main", kind, "clone job 1")), expected, "{kind}");
        }
    }

    #[test]
    fn sources_without_a_kind_are_clusters_with_their_instances() {
        let event = Event::now("shop", "reboot", "").about(SourceKind::Instance, "shop-1");
        let admitted = |source_kind, name: &str| {
            admits(
                &EventFilter {
                    source_kind,
                    sources: [name.to_owned()].into(),
                    ..EventFilter::default()
                },
                &event,
            )
        };
        assert!(admitted(None, "shop") && admitted(Some(SourceKind::Instance), "shop-1"));
        assert!(!admitted(None, "main") && !admitted(Some(SourceKind::Cluster), "shop"));
    }
}
