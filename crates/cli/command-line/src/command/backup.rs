//! `borealis backup`: the cluster's continuous backup.

mod store;
mod text;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::backups::{
    BACKLOG_BYTES_MIN, BackUpNow, BackUpToDefaultStore, BackupConfigured, ConfigureBackup, DescribeBackup,
    DisableBackup, EVERY_SECONDS_MAX, KEEP_SECONDS_MAX, ListRepositories, PruneRepository, RepositoryPruned,
    Verification, VerifyBackup,
};

use super::stores::{self, AccessArguments};
use super::values;
use crate::session::Session;
pub(super) use text::lines;

/// The help of `backup`.
pub const HELP: &str = "\
A separate process writes a base backup and then incremental backups to a bucket or a folder; commits never wait for it. Any
point in time within the retention period can be restored, even if only the backup repository is left. A bucket's credentials
come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a file or a profile, and are stored in the cluster's directory, where
only its owner can read them. With --credential-source they are renewed instead. If the URL is unchanged, omitted options keep
their values.

Examples:
  borealis backup to s3://backups/shop --keep 7d
  borealis backup to s3://backups/shop --credential-source instance --sse kms
  borealis backup to file:///mnt/backups/shop
  borealis backup on --keep 14d             use the default store
  borealis backup                           show the restorable times and any failures
  borealis backup verify
  borealis restore before --at 14:03:07";

/// Arguments of `borealis backup`.
#[derive(Args)]
pub struct BackupArguments {
    #[command(subcommand)]
    what: Option<BackupCommand>,
}

#[derive(Subcommand)]
enum BackupCommand {
    /// Start the continuous backup, or change its settings.
    #[command(after_help = HELP)]
    To(ToArguments),
    /// Start the continuous backup in the default store, or change its retention period.
    On {
        /// The retention period for point-in-time restores, up to 35d [default: unchanged, or 7d]
        #[arg(long, value_name = "TIME", value_parser = |text: &str| values::seconds_up_to(text, KEEP_SECONDS_MAX))]
        keep: Option<u64>,
    },
    /// List the repositories in a store, with their restorable times. It needs no cluster.
    List {
        /// A repository, or the folder above several.
        #[arg(value_name = "URL", value_parser = stores::url)]
        url: String,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Wait until everything that is committed by now is backed up.
    Now,
    /// Read every object, report what can be restored, and replace any damage with a new base backup.
    Verify {
        /// The backup repository [default: the cluster's]
        #[arg(long, value_name = "URL", value_parser = stores::url)]
        from: Option<String>,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Stop the continuous backup. The repository keeps the existing backups.
    Off,
    /// Show or set the default store for new backups.
    #[command(after_help = store::HELP)]
    Store {
        #[command(subcommand)]
        what: Option<store::StoreCommand>,
    },
    /// Delete history or snapshots from a repository to which no cluster is backed up any more.
    Prune(PruneArguments),
}

#[derive(Args)]
struct PruneArguments {
    /// The backup repository.
    #[arg(value_name = "URL", value_parser = stores::url)]
    url: String,
    /// Delete all restorable times. Snapshots stay.
    #[arg(long)]
    history: bool,
    /// Delete this snapshot; may be repeated.
    #[arg(long, value_name = "NAME")]
    snapshot: Vec<String>,
    #[command(flatten)]
    access: AccessArguments,
}

#[derive(Args)]
struct ToArguments {
    /// s3://BUCKET/PREFIX or file:///FOLDER; it must be empty or belong to this cluster.
    #[arg(value_name = "URL", value_parser = stores::url)]
    location: String,
    /// The retention period for point-in-time restores, up to 35d [default: unchanged, or 7d]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| values::seconds_up_to(text, KEEP_SECONDS_MAX))]
    keep: Option<u64>,
    /// The interval between incremental backups, up to 1h [default: unchanged, or 30s]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| values::seconds_up_to(text, EVERY_SECONDS_MAX))]
    every: Option<u64>,
    /// WAL that is kept while the store is unavailable [default: unchanged, or 10% of the smallest disk]
    #[arg(long, value_name = "SIZE", value_parser = backlog)]
    backlog: Option<u64>,
    #[command(flatten)]
    access: AccessArguments,
}

/// Runs the command.
pub fn run(session: &Session, arguments: BackupArguments) -> Result<ExitCode> {
    match arguments.what {
        None => session.run(DescribeBackup, |backup| print!("{}", lines(backup.as_ref()))),
        Some(BackupCommand::To(to)) => {
            let request = ConfigureBackup {
                url: to.location,
                store: to.access.options()?,
                keep_seconds: to.keep,
                every_seconds: to.every,
                backlog_bytes: to.backlog,
            };
            session.run(request, print_configured)
        }
        Some(BackupCommand::On { keep }) => session.run(BackUpToDefaultStore { keep_seconds: keep }, print_configured),
        Some(BackupCommand::Store { what }) => store::run(session, what),
        Some(BackupCommand::Prune(prune)) => {
            let folder = prune.url.strip_prefix("file://").map(std::path::Path::new);
            if folder.is_some_and(|folder| folder.starts_with(&session.directory)) {
                crate::owner::continue_as_owner(&session.directory)?;
            }
            let request = PruneRepository {
                url: prune.url,
                store: prune.access.options()?,
                snapshots: prune.snapshot,
                drops_history: prune.history,
            };
            session.run(request, print_pruned)
        }
        Some(BackupCommand::List { url, access }) => {
            let store = access.options()?;
            session.run(ListRepositories { url, store }, |found| {
                print!("{}", text::repositories(found))
            })
        }
        Some(BackupCommand::Now) => session.run(BackUpNow, |backup| print!("{}", lines(Some(backup)))),
        Some(BackupCommand::Verify { from, access }) => {
            let store = access.options()?;
            let code = |found: &Verification| ExitCode::from(u8::from(found.error.is_some()));
            session.run_with_code(VerifyBackup { url: from, store }, print_verification, code)
        }
        Some(BackupCommand::Off) => session.run(DisableBackup, |disabled| {
            println!(
                "{} is no longer backed up; the repository keeps the existing backups",
                disabled.cluster
            );
        }),
    }
}

fn backlog(text: &str) -> Result<u64, String> {
    let bytes = values::size(text)?;
    (BACKLOG_BYTES_MIN <= bytes)
        .then_some(bytes)
        .ok_or_else(|| "at least 1MiB".to_owned())
}

fn print_configured(BackupConfigured { cluster, backup }: &BackupConfigured) {
    let next = match &backup.archive {
        Some(report) if !report.spans.is_empty() => "what can be restored",
        _ => "the progress of the first base backup",
    };
    println!(
        "{cluster} is backed up to {}; `borealis backup` shows {next}",
        backup.url
    );
}

fn print_pruned(RepositoryPruned { url, is_deferred }: &RepositoryPruned) {
    match is_deferred {
        true => println!("a restore or a share link may still read {url}; repeat the command later to free the space"),
        false => println!("{url} is pruned"),
    }
}

fn print_verification(found: &Verification) {
    print!("{}", text::verification(found));
    found.error.iter().for_each(|error| eprintln!("error: {error}"));
}
