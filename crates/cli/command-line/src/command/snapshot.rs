//! `borealis snapshot`: states of a cluster that its archive keeps until they are removed.

mod export;

use std::process::ExitCode;

use anyhow::Result;
use archive::{ArchiveError, Catalog, Snapshot, Wanted};
use clap::Subcommand;
use jiff::{SignedDuration, Timestamp};
use object_store::{LINK_SECONDS_MAX, Location, Store};
use serde_json::json;
use units::ByteCount;

use super::moment::{of_micros, shown};
use super::stores::{AccessArguments, progress};
use backup_service::questions::ask;
use backup_service::{config, explain, random};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::setup::further::check_spelling;
use cluster_config::surface::backup::Question;

/// Of `snapshot`.
pub const HELP: &str = "\
A snapshot names objects that the cluster's backup has anyway, and keeps them beyond --keep: it takes no copy.

Examples:
  borealis snapshot create before-2.0
  borealis restore release --snapshot before-2.0
  borealis snapshot copy before-2.0 --to s3://vault/shop
  borealis snapshot share before-2.0 --for 24h > link
  borealis snapshot export before-2.0 --to s3://lake/shop --table orders --format parquet";

/// What `borealis snapshot` does.
#[derive(Subcommand)]
pub enum SnapshotCommand {
    /// Keep everything that is committed by now.
    Create {
        /// What it is called.
        name: String,
    },
    /// Show the snapshots of an archive.
    List {
        /// As JSON, for scripts.
        #[arg(long)]
        json: bool,
        /// Any archive [default: the cluster's]
        #[arg(long, value_name = "URL")]
        from: Option<Location>,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Give a snapshot up, for good.
    Remove {
        /// Which.
        name: String,
    },
    /// Copy a snapshot into another store. Said again, it goes on where it broke off.
    Copy {
        /// Which.
        name: String,
        /// A store that is empty, or has only such copies.
        #[arg(long, value_name = "URL")]
        to: Location,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Print a link with which anybody restores a snapshot, without credentials.
    Share {
        /// Which.
        name: String,
        /// For how long the link is good, up to 7d.
        #[arg(long = "for", value_name = "TIME", default_value = "24h")]
        #[arg(value_parser = |text: &str| super::values::seconds_up_to(text, LINK_SECONDS_MAX))]
        seconds: u64,
    },
    /// Write a snapshot's tables into a store as CSV or Parquet files, without any work of the writer.
    Export(export::ExportArguments),
}

/// Does it.
pub fn run(layout: &Layout, what: SnapshotCommand) -> Result<ExitCode> {
    if !matches!(what, SnapshotCommand::List { from: Some(_), .. }) {
        Cluster::load(layout)?;
        config::require(layout)?;
    }
    match what {
        SnapshotCommand::Create { name } => create(layout, &name)?,
        SnapshotCommand::List { json, from, access } => list(&*access.open(layout, from.as_ref())?.1, json)?,
        SnapshotCommand::Remove { name } => {
            ask(layout, &Question::RemoveSnapshot(name.clone()))?;
            println!("the snapshot {name} is no more");
        }
        SnapshotCommand::Copy { name, to, access } => {
            let ((store, snapshot), mut tell) = (find(layout, &name)?, progress("copied"));
            let (_, other) = access.open(layout, Some(&to))?;
            let copied = archive::copy_snapshot(&*store, &snapshot, &*other, &mut |done| tell(done, snapshot.bytes));
            copied.map_err(explain)?;
            println!("{name} is in {to}: `borealis restore NAME --from {to} --snapshot {name}` restores it");
        }
        SnapshotCommand::Export(arguments) => export::run(layout, &arguments)?,
        SnapshotCommand::Share { name, seconds } => {
            let ((store, snapshot), now) = (find(layout, &name)?, Timestamp::now());
            let link =
                archive::share_snapshot(&*store, &snapshot, (now.as_second().unsigned_abs(), seconds), random()?);
            println!("{}", link.map_err(explain)?);
            let until = shown(now + SignedDuration::from_secs(seconds.cast_signed()));
            eprintln!(
                "until {until} this link gives all data to anybody: `borealis up --restore -` reads it on standard input"
            );
            let access = config::require(layout)?.settings.access;
            if access.has_expiring_key() || access.credential_source.is_some() {
                eprintln!("warning: the link stops working earlier if the temporary credentials that signed it expire");
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn create(layout: &Layout, name: &str) -> Result<()> {
    check_spelling("snapshot", name)?;
    if ask(layout, &Question::Report)?.spans.is_empty() {
        eprintln!("waiting for the first copy: `borealis backup` shows how far it is");
    }
    ask(layout, &Question::CreateSnapshot(name.to_owned()))?;
    println!("{name} is kept until it is removed: `borealis restore NAME --snapshot {name}` restores it");
    Ok(())
}

/// A snapshot of the cluster's archive, and that store.
fn find(layout: &Layout, name: &str) -> Result<(Box<dyn Store>, Snapshot)> {
    let (_, store) = AccessArguments::default().open(layout, None)?;
    let snapshot = Catalog::load(&*store).and_then(|catalog| {
        // This refuses a snapshot that is known to be damaged.
        catalog.plan(&*store, &Wanted::Snapshot(name.to_owned()))?;
        catalog.snapshot(name).cloned()
    });
    Ok((store, snapshot.map_err(explain)?))
}

fn list(store: &dyn Store, as_json: bool) -> Result<()> {
    let catalog = Catalog::load(store).map_err(explain)?;
    if catalog.list.number == 0 {
        return Err(explain(ArchiveError::Empty));
    }
    catalog.unread.iter().for_each(|lost| eprintln!("warning: {lost}"));
    let snapshots = &catalog.list.snapshots;
    if as_json {
        let listed = |one: &Snapshot| {
            let (at, is_damaged) = (of_micros(one.at_us).to_string(), catalog.damage.affects(one));
            json!({"name": one.name, "at": at, "bytes": one.bytes, "is_damaged": is_damaged})
        };
        println!("{:#}", snapshots.iter().map(listed).collect::<serde_json::Value>());
        return Ok(());
    }
    let width = snapshots
        .iter()
        .map(|one| one.name.chars().count())
        .fold(12, usize::max);
    println!("{:<width$} {:<26} size", "snapshot", "as of");
    for one in snapshots {
        let remark = if catalog.damage.affects(one) {
            "  damaged: cannot be restored"
        } else {
            ""
        };
        println!(
            "{:<width$} {:<26} {}{remark}",
            one.name,
            shown(of_micros(one.at_us)),
            ByteCount(one.bytes)
        );
    }
    Ok(())
}
