//! The text that describes a backup, for `backup`, `backup verify` and `status`.

use control_api::backups::{Backup, Damage, DeferredCleanup, ListedRepository, Report, Rollback, Span, Verification};
use control_api::time::{age, shown, shown_from};
use units::ByteCount;

/// A line with the restorable times, and an indented line for each problem.
pub(in crate::command) fn lines(backup: Option<&Backup>) -> String {
    let Some(backup) = backup else {
        return "none; `borealis backup to URL` starts one\n".to_owned();
    };
    let url = &backup.url;
    let Some(report) = &backup.archive else {
        return format!("{url}  the backup process does not answer: nothing new is uploaded\n");
    };
    let base = report.base_bytes.map(ByteCount);
    let mut out = match (times(&report.spans), base) {
        (Some((all, gaps)), _) => format!("{url}  {all}  {}\n{gaps}", ByteCount(report.bytes)),
        (None, _) if report.damage.is_some() => format!("{url}  no time can be restored\n"),
        (None, Some(bytes)) => format!("{url}  the first base backup is in progress: {bytes} so far\n"),
        (None, None) if report.is_read => format!("{url}  nothing can be restored yet\n"),
        (None, None) => format!("{url}  not read yet\n"),
    };
    if let Some(bytes) = base.filter(|_| !report.spans.is_empty() || report.damage.is_some()) {
        out += &format!("  a new base backup is in progress: {bytes} so far\n");
    }
    if let Some(encryption) = report
        .encryption
        .as_ref()
        .filter(|encryption| 0 < encryption.pending_bytes)
    {
        out += &format!(
            "  re-encryption is in progress: {} left\n",
            ByteCount(encryption.pending_bytes)
        );
        out.extend(encryption.waiting_for.iter().map(|why| format!("    {why}\n")));
    }
    out + &problems(report, backup.backlog_bytes)
}

/// What `backup verify` has found.
pub(super) fn verification(found: &Verification) -> String {
    let mut out: String = found.went_back.iter().map(rollback).collect();
    out += &format!(
        "{}: {} objects of {} were read\n",
        found.url,
        found.objects,
        ByteCount(found.bytes)
    );
    out.extend(found.faults.iter().map(|fault| format!("  {fault}\n")));
    out += &match times(&found.spans) {
        Some((all, gaps)) => format!("{all}\n{gaps}"),
        None => "no time can be restored\n".to_owned(),
    };
    let (count, damaged) = (found.snapshots, &found.damaged_snapshots);
    if 0 < count {
        out += &format!("snapshots: {} of {count} are intact\n", count - damaged.len());
        out.extend(damaged.iter().map(|name| format!("  {name} is not restorable\n")));
    }
    if found.error.is_none() && !found.faults.is_empty() {
        out += "this damage is already known, and neither the newest state nor a snapshot depends on it\n";
    }
    out
}

pub(super) fn repositories(found: &[ListedRepository]) -> String {
    let describe = |one: &ListedRepository| {
        let (times, gaps) = times(&one.spans).unwrap_or(("no restorable times".to_owned(), String::new()));
        let snapshots = String::from_iter(one.snapshots.iter().map(|name| format!("  snapshot {name}\n")));
        format!("{}  {times}\n{gaps}{snapshots}", one.url)
    };
    match found {
        [] => "the store has no backup repository\n".to_owned(),
        _ => found.iter().map(describe).collect(),
    }
}

/// The restorable period, and a line for each gap in it.
fn times(spans: &[Span]) -> Option<(String, String)> {
    let (from, until) = (spans.first()?.from.0, spans.last()?.until.0);
    let gap = |pair: &[Span]| {
        let (before, after) = (shown(pair[0].until.0), shown_from(pair[1].from.0));
        format!("  gap: nothing between {before} and {after}\n")
    };
    let first = match from.as_second() == until.as_second() {
        true => shown(from),
        false => shown_from(from),
    };
    let all = format!("restorable from {first} to {} ({} ago)", shown(until), age(until));
    Some((all, spans.windows(2).map(gap).collect()))
}

fn problems(report: &Report, backlog_bytes: u64) -> String {
    let mut out = String::new();
    out.extend(report.went_back.iter().map(|loss| format!("  {}", rollback(loss))));
    out.extend(report.damage.iter().map(damage));
    for failure in &report.troubles {
        let (task, since, error, hint) = (&failure.task, shown(failure.since.0), &failure.error, &failure.hint);
        out += &format!("  {task} fails since {since}: {error}\n  hint:  {hint}\n");
    }
    out.extend(report.omitted_files.iter().map(|file| format!("  {file}\n")));
    if let Some(DeferredCleanup { why, hint }) = &report.sparing {
        out += &format!("  expired objects are kept: {why}\n  hint:  {hint}\n");
    }
    if let Some(lag) = report.lag_bytes.filter(|lag| backlog_bytes < *lag) {
        let (lag, backlog) = (ByteCount(lag), ByteCount(backlog_bytes));
        out += &format!(
            "  {lag} of WAL are not uploaded, more than the backlog of {backlog}: some times may not be restorable\n"
        );
    }
    out
}

fn damage(damage: &Damage) -> String {
    let effect = match damage.needs_base {
        true => "a new base backup is being made",
        false => "the times above do not depend on them",
    };
    let mut out = format!("  missing or damaged objects: {}; {effect}\n", damage.objects);
    out.extend(damage.examples.iter().map(|example| format!("    {example}\n")));
    let unrestorable = |name| format!("  snapshot {name} is damaged and cannot be restored\n");
    out.extend(damage.snapshots.iter().map(unrestorable));
    out
}

fn rollback(loss: &Rollback) -> String {
    let (first, last) = (loss.found_manifest.saturating_add(1), loss.written_manifest);
    let at = shown(loss.noticed_at.0);
    format!(
        "the store went back in time (noticed at {at}): it lost the uploads and snapshots of manifests {first} to {last}\n"
    )
}
