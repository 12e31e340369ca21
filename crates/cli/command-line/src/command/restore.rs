//! `borealis restore`, and the options that `up --restore` shares with it.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::clusters::{RestoreCluster, RestoreSource};
use control_api::encryption::MasterKeyOptions;
use control_api::require;
use control_api::time::RecoveryTarget;

use super::cluster::{CopyArguments, print_created};
use super::recovery_target;
use super::stores::AccessArguments;
use crate::session::Session;

const HELP: &str = "\
A point-in-time restore creates a new cluster with everything that was committed by then, and the settings of that time; unlogged
tables are empty. It answers before its data has arrived: pages are read from the store until everything is fetched, and `borealis
status` shows the progress. It has its own endpoint, superuser password and backup. It writes only a lease to its source.

An encrypted backup needs its master key. The new cluster is encrypted under the same one, unless --key names another.

Examples:
  borealis restore before --at '2026-12-16 09:00'
  borealis restore release --snapshot before-2.0
  borealis restore other --from s3://backups/shop
  borealis restore shop --from s3://backups/shop --with-configuration   in place of a cluster that is lost
  borealis restore gift --from - < link     what `borealis snapshot share` has printed
  borealis up --restore s3://backups/shop   in a new directory, when nothing else is left";

/// Arguments of `borealis restore`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct RestoreArguments {
    #[command(flatten)]
    copy: CopyArguments,
    /// A backup's URL, or - for a link on standard input [default: the cluster's backup]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Also bring back the original's readers, endpoints, options, tags and protection.
    #[arg(long)]
    with_configuration: bool,
    /// Do not start the automatic backup, which keeps one day in the default store.
    #[arg(long)]
    no_backup: bool,
    #[command(flatten)]
    state: StateArguments,
}

/// Which state of a backup is restored, and how its store is reached.
#[derive(Args)]
pub struct StateArguments {
    /// A time, an age or an LSN [default: the newest state of the backup]
    #[arg(long, value_name = "TIME|LSN", value_parser = recovery_target::parse, allow_hyphen_values = true)]
    at: Option<RecoveryTarget>,
    /// A snapshot in the backup.
    #[arg(long, value_name = "NAME", conflicts_with = "at")]
    snapshot: Option<String>,
    /// Fetch and check everything before the cluster starts, so that it never needs the store.
    #[arg(long)]
    fetch_first: bool,
    #[command(flatten)]
    backup_key: BackupKeyArguments,
    #[command(flatten)]
    access: AccessArguments,
}

/// Where the master key of an encrypted backup is.
#[derive(Args)]
pub struct BackupKeyArguments {
    /// Where the master key of an encrypted backup is now [default: where it was, or --key]
    #[arg(long, value_name = "KEY")]
    backup_key: Option<String>,
    /// Like --key-endpoint, for the backup's master key.
    #[arg(long, value_name = "URL", requires = "backup_key")]
    backup_key_endpoint: Option<String>,
    /// Like --key-ca-file, for the backup's master key.
    #[arg(long, value_name = "FILE", requires = "backup_key")]
    backup_key_ca_file: Option<PathBuf>,
    /// Like --key-credentials, for the backup's master key.
    #[arg(long, value_name = "FILE", requires = "backup_key")]
    backup_key_credentials: Option<PathBuf>,
    /// Like --key-profile, for the backup's master key.
    #[arg(long, value_name = "NAME", requires = "backup_key_credentials")]
    backup_key_profile: Option<String>,
    /// Like --key-proxy, for the backup's master key.
    #[arg(long, value_name = "URL", requires = "backup_key")]
    backup_key_proxy: Option<String>,
}

impl BackupKeyArguments {
    pub(super) fn options(&self) -> Option<MasterKeyOptions> {
        Some(MasterKeyOptions {
            key: self.backup_key.clone()?,
            endpoint: self.backup_key_endpoint.clone(),
            ca_file: self.backup_key_ca_file.clone(),
            credentials_file: self.backup_key_credentials.clone(),
            profile: self.backup_key_profile.clone(),
            proxy: super::encryption::proxy_for(self.backup_key.as_ref()?, self.backup_key_proxy.as_ref()),
            ..MasterKeyOptions::default()
        })
    }
}

impl StateArguments {
    /// The name of one of these options that is on the command line.
    pub(super) fn any_given(&self) -> Option<&'static str> {
        let own = [
            self.at.as_ref().and(Some("--at")),
            self.snapshot.as_ref().and(Some("--snapshot")),
            self.fetch_first.then_some("--fetch-first"),
            self.backup_key.options().and(Some("--backup-key")),
        ];
        own.into_iter().flatten().chain(self.access.given()).next()
    }

    /// This state of the backup at `from`. For `-` a link is read from standard input.
    pub(super) fn source(&self, from: Option<&str>) -> Result<RestoreSource> {
        let url = from.filter(|from| *from != "-");
        require!(url.is_none_or(|url| !url.starts_with("http")), InvalidArgument, "a link is as good as a password";
            "others can read a command line: name - in its place, and give the link on standard input");
        Ok(RestoreSource {
            url: url.map(str::to_owned),
            link: (from == Some("-")).then(read_link).transpose()?,
            at: self.at,
            snapshot: self.snapshot.clone(),
            fetch_first: self.fetch_first,
            backup_key: self.backup_key.options(),
            store: self.access.options()?,
        })
    }
}

fn read_link() -> Result<String> {
    let line = std::io::stdin().lines().next().transpose()?.unwrap_or_default();
    require!(line.trim().starts_with("http"), InvalidArgument, "standard input has no link";
        "give it what `borealis snapshot share` has printed");
    Ok(line.trim().to_owned())
}

pub fn run(session: &Session, arguments: RestoreArguments) -> Result<ExitCode> {
    let request = RestoreCluster {
        options: arguments.copy.new.options(),
        source: arguments.state.source(arguments.from.as_deref())?,
        with_jobs: arguments.copy.with_jobs,
        with_configuration: arguments.with_configuration,
        without_backup: arguments.no_backup,
    };
    session.run(request, |created| {
        print_created(created);
        if arguments.from.is_some() && !arguments.with_configuration {
            crate::output::remark(
                "note: readers, endpoints, options, tags and protection are restored only with --with-configuration\n",
            );
        }
    })
}
