//! `borealis snapshot`: states of a cluster that its backup repository keeps until they are removed.

use std::process::ExitCode;

use anyhow::Result;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use control_api::backups::{
    CopySnapshot, CreateSnapshot, ExportFormat, ExportSnapshot, ListSnapshots, RemoveSnapshot, SHARE_SECONDS_MAX,
    ShareSnapshot, Snapshot, SnapshotChanged, SnapshotCopied, SnapshotShared,
};
use control_api::time::shown;
use control_api::word;
use units::ByteCount;

use super::encryption::KeyArguments;
use super::restore::BackupKeyArguments;
use super::stores::{self, AccessArguments};
use crate::session::Session;

/// The help of `snapshot`.
pub const HELP: &str = "\
A snapshot refers to objects of the cluster's continuous backup, and keeps them beyond the retention period. Creating one copies
no data. A copy with --key gets a new data key. Exported files are never encrypted.

Examples:
  borealis snapshot create before-2.0
  borealis restore release --snapshot before-2.0
  borealis snapshot copy before-2.0 --to s3://vault/shop
  borealis snapshot copy before-2.0 --to s3://partner/shop --key file:/media/usb/partner.key
  borealis snapshot share before-2.0 --for 24h > link
  borealis snapshot export before-2.0 --to s3://lake/shop --table orders --format parquet";

/// The subcommands of `borealis snapshot`.
#[derive(Subcommand)]
pub enum SnapshotCommand {
    /// Create a snapshot of everything that is committed by now.
    Create {
        /// The snapshot's name.
        name: String,
    },
    /// List the snapshots of a backup repository.
    List {
        /// The backup repository [default: the cluster's]
        #[arg(long, value_name = "URL", value_parser = stores::url)]
        from: Option<String>,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Remove a snapshot permanently.
    Remove {
        /// The snapshot's name.
        name: String,
    },
    /// Copy a snapshot to another store. Repeat the command to resume an interrupted copy.
    Copy {
        /// The snapshot's name.
        name: String,
        /// The repository that has it: a folder, or a bucket with stored credentials [default: the cluster's]
        #[arg(long, value_name = "URL", value_parser = stores::url)]
        from: Option<String>,
        /// The destination, which must be empty or hold only such copies.
        #[arg(long, value_name = "URL", value_parser = stores::url)]
        to: String,
        #[command(flatten)]
        key: Box<KeyArguments>,
        #[command(flatten)]
        backup_key: Box<BackupKeyArguments>,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Print a link from which a snapshot can be restored without credentials.
    Share {
        /// The snapshot's name.
        name: String,
        /// For how long the link is valid, up to 7d.
        #[arg(long = "for", value_name = "TIME", default_value = "24h")]
        #[arg(value_parser = |text: &str| super::values::seconds_up_to(text, SHARE_SECONDS_MAX))]
        seconds: u64,
        /// The backup repository [default: the cluster's]
        #[arg(long, value_name = "URL", value_parser = stores::url)]
        from: Option<String>,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Export a snapshot's tables to a store as CSV or Parquet files, without load on the writer.
    Export(ExportArguments),
}

/// Arguments of `borealis snapshot export`.
#[derive(Args)]
pub struct ExportArguments {
    /// The snapshot's name.
    name: String,
    /// The repository that has it: a folder, or a bucket with stored credentials [default: the cluster's]
    #[arg(long, value_name = "URL", value_parser = stores::url)]
    from: Option<String>,
    /// The destination. Its files are named DATABASE/SCHEMA-TABLE-NUMBER.FORMAT.
    #[arg(long, value_name = "URL", value_parser = stores::url)]
    to: String,
    /// The file format.
    #[arg(long, default_value = "csv", value_parser = format_parser())]
    format: ExportFormat,
    /// Export only this database; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    database: Vec<String>,
    /// Export only this table, as NAME or SCHEMA.NAME; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    table: Vec<String>,
    /// Export only this DATABASE, DATABASE.SCHEMA or DATABASE.SCHEMA.TABLE; may be repeated.
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    #[command(flatten)]
    access: AccessArguments,
}

/// Runs the command.
pub fn run(session: &Session, what: SnapshotCommand) -> Result<ExitCode> {
    match what {
        SnapshotCommand::Create { name } => session.run(CreateSnapshot { name }, |SnapshotChanged { name, .. }| {
            println!("{name} is kept until it is removed: `borealis restore NAME --snapshot {name}` restores it");
        }),
        SnapshotCommand::List { from, access } => {
            let store = access.options()?;
            session.run(ListSnapshots { url: from, store }, |snapshots| print_list(snapshots))
        }
        SnapshotCommand::Remove { name } => session.run(RemoveSnapshot { name }, |removed| {
            println!("the snapshot {} is removed", removed.name);
        }),
        SnapshotCommand::Copy {
            name,
            from,
            to,
            key,
            backup_key,
            access,
        } => {
            let store = access.options()?;
            session.run(
                CopySnapshot {
                    name,
                    from,
                    url: to,
                    store,
                    key: key.options(),
                    backup_key: backup_key.options(),
                },
                |SnapshotCopied { name, url, .. }| {
                    println!("{name} is in {url}: `borealis restore NAME --from {url} --snapshot {name}` restores it");
                },
            )
        }
        SnapshotCommand::Share {
            name,
            seconds,
            from,
            access,
        } => {
            let request = ShareSnapshot {
                name,
                valid_seconds: seconds,
                url: from,
                store: access.options()?,
            };
            session.run(request, print_link)
        }
        SnapshotCommand::Export(arguments) => export(session, arguments),
    }
}

fn export(session: &Session, arguments: ExportArguments) -> Result<ExitCode> {
    let request = ExportSnapshot {
        name: arguments.name,
        from: arguments.from,
        url: arguments.to,
        store: arguments.access.options()?,
        format: arguments.format,
        databases: arguments.database,
        tables: arguments.table,
        only: arguments.only,
        temporary_cluster: None,
    };
    session.run(request, |exported| {
        let (format, count) = (word(&exported.format), exported.tables.len());
        println!("{} is in {} as {format}; tables: {count}", exported.name, exported.url);
    })
}

fn format_parser() -> impl TypedValueParser<Value = ExportFormat> {
    PossibleValuesParser::new(["csv", "parquet"]).map(|name| match name.as_str() {
        "csv" => ExportFormat::Csv,
        _ => ExportFormat::Parquet,
    })
}

/// Standard output has only the link, so that it can be redirected.
fn print_link(shared: &SnapshotShared) {
    println!("{}", shared.link);
    let until = shown(shared.expires_at.0);
    let and_key = shared
        .master_key
        .as_ref()
        .map_or(String::new(), |key| format!(" and the master key {key}"));
    eprintln!(
        "until {until}, anybody who has this link{and_key} can read all data; `borealis up --restore -` reads it from standard input"
    );
}

fn print_list(snapshots: &[Snapshot]) {
    let width = snapshots
        .iter()
        .map(|one| one.name.chars().count())
        .fold(12, usize::max);
    println!("{:<width$} {:<26} size", "snapshot", "as of");
    for snapshot in snapshots {
        let (name, at, size) = (&snapshot.name, shown(snapshot.at.0), ByteCount(snapshot.bytes));
        let remark = match snapshot.is_damaged {
            true => "  damaged: cannot be restored",
            false => "",
        };
        let encryption = match (&snapshot.master_key, snapshot.is_encrypted) {
            (Some(key), true) => format!("  encrypted under {key}"),
            (Some(key), false) => format!("  not completely encrypted yet; needs {key}"),
            (None, _) => String::new(),
        };
        println!("{name:<width$} {at:<26} {size}{encryption}{remark}");
    }
}
