//! Turns what a catalog knows about damage, encryption and leases into what users are shown.

use archive::{Catalog, EncryptionProgress, Leased, Obstacle};
use jiff::Timestamp;

use control_api::backups::{BackupEncryption, Damage, DeferredCleanup, Failure, Report, Rollback, Span};
use control_api::time::Time;

/// Lost objects that a report names. `backup verify` names the others, too.
const EXAMPLES_MAX: usize = 3;

/// Updates the report, and logs each change once.
pub(super) fn update_losses(report: &mut Report, catalog: &Catalog) {
    let (damage, went_back) = (damage(catalog), went_back(catalog));
    if let Some(new) = went_back.filter(|_| went_back != report.went_back) {
        let (found, written) = (new.found_manifest, new.written_manifest);
        tracing::warn!(found, written, "backup.check: the store went back in time");
    }
    match &damage {
        _ if damage == report.damage => {}
        Some(Damage {
            objects, needs_base, ..
        }) => tracing::warn!(objects, needs_base, "backup.check: {}", catalog.first_loss()),
        None => tracing::info!("backup.check: the backup is intact again"),
    }
    (report.damage, report.went_back) = (damage, went_back);
}

/// Updates the progress of encryption. The report's failures and its deferred cleanup are also reasons to wait.
pub(super) fn update_encryption(report: &mut Report, progress: Option<EncryptionProgress>) {
    report.encryption = progress.map(
        |EncryptionProgress {
             active,
             pending_bytes,
             obstacle,
         }| {
            let failure = report
                .troubles
                .first()
                .map(|failure| format!("the {} fails: {}", failure.task, failure.error));
            let sparing = report
                .sparing
                .as_ref()
                .map(|sparing| format!("replaced objects are kept: {}", sparing.why));
            BackupEncryption {
                active_key: active.to_string(),
                total_bytes: report.bytes.max(pending_bytes),
                pending_bytes,
                waiting_for: failure
                    .or(sparing)
                    .or(obstacle.map(describe_obstacle))
                    .filter(|_| 0 < pending_bytes),
            }
        },
    );
}

fn describe_obstacle(obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::Share { name, until_us, .. } => {
            let until = Time::of_micros(until_us).0.strftime("%F %R UTC");
            format!("a share link keeps replaced objects until {until}; deleting {name} in the store ends it earlier")
        }
        Obstacle::Unreadable(error) => {
            format!("{error}; the objects that depend on it stay until they expire or their snapshot is removed")
        }
        Obstacle::Unlisted => "the store does not list its newest manifests yet".to_owned(),
    }
}

/// A restorable period, in the form of results.
pub fn span(span: archive::Span) -> Span {
    Span {
        from: Time::of_micros(span.from_us),
        until: Time::of_micros(span.until_us),
    }
}

/// `None` unless the store has lost its newest manifests within the retention period.
pub fn went_back(catalog: &Catalog) -> Option<Rollback> {
    let archive::Rollback {
        noticed_us,
        found,
        written,
    } = catalog.damage.rollback?;
    Some(Rollback {
        noticed_at: Time::of_micros(noticed_us),
        found_manifest: found,
        written_manifest: written,
    })
}

/// The backup counts as failing while its newest state cannot be restored.
pub(super) fn trouble(catalog: &Catalog, before: Option<Failure>) -> Option<Failure> {
    has_lost_newest(catalog).then(|| Failure {
        task: "restore of the newest state".to_owned(),
        since: before.map_or(Time(Timestamp::now()), |before| before.since),
        error: catalog.first_loss().to_string(),
        hint: "a new base backup is made automatically; make sure that no lifecycle rule deletes objects there"
            .to_owned(),
    })
}

fn damage(catalog: &Catalog) -> Option<Damage> {
    let faults = &catalog.damage.faults;
    let snapshots = catalog
        .manifest
        .snapshots
        .iter()
        .filter(|snapshot| catalog.damage.affects(snapshot));
    (!faults.is_empty()).then(|| Damage {
        objects: faults.len(),
        examples: faults
            .iter()
            .take(EXAMPLES_MAX)
            .map(|fault| fault.error().to_string())
            .collect(),
        snapshots: snapshots.map(|snapshot| snapshot.name.clone()).collect(),
        needs_base: has_lost_newest(catalog),
    })
}

fn has_lost_newest(catalog: &Catalog) -> bool {
    catalog.needs_base() || (catalog.last().is_none() && catalog.damage != archive::Damage::default())
}

/// A restore in this directory is over only when every storage node has said so, the `silent` ones too.
pub(super) fn deferred_for_restore(silent: &[String]) -> DeferredCleanup {
    let (why, hint) = match silent.join(", ") {
        names if names.is_empty() => (
            "a restore in this directory still reads from the store".to_owned(),
            "`borealis status --cluster NAME` shows its progress, and `borealis cluster list` shows unfinished restores",
        ),
        names => (
            format!("a restore in this directory may still need them, and there is no answer from {names}"),
            "`borealis start NODE` starts it; if it is lost, `borealis storage replace NODE`, then `storage remove NODE`",
        ),
    };
    let hint = hint.to_owned();
    DeferredCleanup { why, hint }
}

pub(super) fn deferred_for_lease(Leased { name, until_us }: &Leased) -> DeferredCleanup {
    let until = Time::of_micros(*until_us).0.strftime("%F %R UTC");
    DeferredCleanup {
        why: format!("a restore has a lease on them, until {until} unless it is renewed"),
        hint: format!(
            "the restore releases the lease when it has fetched all data; if its directory is gone, delete {name} in the store"
        ),
    }
}
