//! `borealis backup verify`, and the lines that describe a damaged backup.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use archive::{ArchiveError, Catalog, Fault, Verdict};
use object_store::Location;
use units::ByteCount;

use super::times;
use crate::command::moment::shown;
use crate::command::stores::{AccessArguments, progress};
use backup_service::questions::ask;
use backup_service::{config, explain, report};
use cluster_config::layout::Layout;
use cluster_config::surface::backup::{Question, Report, WentBack};

/// What the backup has lost, for people.
pub(super) fn lines(report: &Report) -> String {
    let mut out: String = report.went_back.iter().map(went_back_line).collect();
    let Some(damage) = &report.damage else { return out };
    let effect = match damage.needs_base {
        true => "a new base copy is being made",
        false => "the times above do not depend on them",
    };
    out += &format!("  missing or damaged objects: {}; {effect}\n", damage.objects);
    out.extend(damage.examples.iter().map(|example| format!("    {example}\n")));
    out.extend(
        damage
            .snapshots
            .iter()
            .map(|name| format!("  snapshot {name} is damaged and cannot be restored\n")),
    );
    out
}

fn went_back_line(went_back: &WentBack) -> String {
    let (first, last) = (went_back.found_manifest.saturating_add(1), went_back.written_manifest);
    let at = shown(went_back.noticed_at.0);
    format!(
        "  the store went back in time (noticed at {at}): it lost the uploads and snapshots of manifests {first} to {last}\n"
    )
}

pub(super) fn verify(layout: &Layout, from: Option<&Location>, access: &AccessArguments) -> Result<()> {
    let (location, store) = access.open(layout, from)?;
    let check = || {
        let catalog = Catalog::load(&*store)?;
        archive::verify(&*store, &catalog, &mut progress("read")).map(|verdict| (catalog, verdict))
    };
    let (mut catalog, mut verdict) = check().map_err(explain)?;
    if !verdict.faults.is_empty() && Catalog::load(&*store).map_err(explain)?.list.first != catalog.list.first {
        // The backup process has removed old objects meanwhile.
        (catalog, verdict) = check().map_err(explain)?;
    }
    let (snapshots, lost) = (catalog.list.snapshots.len(), &verdict.lost_snapshots);
    let went_back = notify_backup_process(layout, &location, &catalog, &verdict).unwrap_or_else(|error| {
        eprintln!("warning: the result is not recorded, so nothing is replaced: {error:#}");
        None
    });
    went_back
        .or(report::went_back(&catalog))
        .inspect(|went_back| print!("{}", went_back_line(went_back).trim_start()));
    if verdict.objects_count == 0 && verdict.faults.is_empty() {
        return Err(explain(ArchiveError::Empty));
    }
    println!(
        "{location}: {} objects of {} were read",
        verdict.objects_count,
        ByteCount(verdict.bytes)
    );
    verdict.faults.iter().for_each(|fault| println!("  {fault}"));
    match times(&verdict.spans.iter().copied().map(Into::into).collect::<Vec<_>>()) {
        Some((all, gaps)) => print!("{all}\n{gaps}"),
        None => println!("no time can be restored"),
    }
    if 0 < snapshots {
        println!("snapshots: {} of {snapshots} are whole", snapshots - lost.len());
        lost.iter().for_each(|name| println!("  {name} is not"));
    }
    ensure!(
        verdict.is_sound,
        "{} of its objects are missing or damaged\nhint:  put them back if you can; otherwise remove any damaged snapshot, and \
         run `borealis backup now`, which waits for the new base copy",
        verdict.faults.len()
    );
    ensure!(
        went_back.is_none() || went_back == report::went_back(&catalog),
        "the store has lost its newest uploads\nhint:  `borealis backup now` waits until the newest state is uploaded again"
    );
    if !verdict.faults.is_empty() {
        println!("this damage is already known, and neither the newest state nor a snapshot depends on it");
    }
    Ok(())
}

/// If the archive is the cluster's own, its backup process rereads the objects whose state differs from the damage report.
/// Returns whether the store went back in time, which only that process can notice.
fn notify_backup_process(
    layout: &Layout,
    location: &Location,
    catalog: &Catalog,
    verdict: &Verdict,
) -> Result<Option<WentBack>> {
    let found: BTreeSet<String> = verdict
        .faults
        .iter()
        .filter_map(Fault::of)
        .map(|fault| fault.name)
        .collect();
    let reported = catalog.damage.faults.iter().map(|fault| fault.name.clone()).collect();
    let is_own = config::load(layout)?.is_some_and(|own| !own.is_of_original && own.settings.location == *location);
    match is_own && (found != reported || ask(layout, &Question::Report).is_ok()) {
        true => Ok(ask(layout, &Question::Recheck(&found ^ &reported))?.went_back),
        false => Ok(None),
    }
}
