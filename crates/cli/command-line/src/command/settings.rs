//! `borealis settings`: checks PostgreSQL's settings, and restores those of its last successful start.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use clap::Subcommand;
use control_api::instances::{CheckSettings, RestoreSettings, SettingChange, SettingsReport, SettingsRestored};

use crate::session::Session;

/// The help of `settings`.
pub const HELP: &str = "\
PostgreSQL reads its settings from DIR/postgresql.conf and the files that it includes, then from the environment of the last
`borealis up` that set any (DIR/config/postgresql-environment.conf), then from DIR/postgresql.auto.conf, which ALTER SYSTEM writes.
The last value takes effect. After each successful start, these files are saved, together with DIR/pg_hba.conf and
DIR/pg_ident.conf. The exit code is 1 if PostgreSQL would not start.

Examples:
  borealis settings            check the settings before a restart, and list the changes
  borealis settings restore    restore the saved files; each current file is kept as FILE.replaced-1";

/// The subcommands of `borealis settings`.
#[derive(Subcommand)]
pub enum SettingsCommand {
    /// Restore the settings files of the last successful start. The current files are kept under other names.
    Restore,
}

/// Runs the command on a cluster in `directory`.
pub fn run(session: &Session, directory: &Path, command: Option<SettingsCommand>) -> Result<ExitCode> {
    // If the directory cannot be examined, the operation reports why.
    if let Ok(owner) = std::fs::metadata(directory)
        && owner.uid() != 0
        && rustix::process::geteuid().is_root()
    {
        return run_as_owner(session, directory, &owner, command.is_some());
    }
    match command {
        None => session.run_with_code(CheckSettings, print_report, |report| match report.failure {
            None => ExitCode::SUCCESS,
            Some(_) => ExitCode::FAILURE,
        }),
        Some(SettingsCommand::Restore) => session.run(RestoreSettings, print_restored),
    }
}

/// Root must not follow another user's links or load that user's libraries, so the command continues as the owner.
fn run_as_owner(session: &Session, directory: &Path, owner: &Metadata, restores: bool) -> Result<ExitCode> {
    let failure = Command::new("/proc/self/exe")
        .arg("settings")
        .args(restores.then_some("restore"))
        .args(session.is_json.then_some("--json"))
        .args(session.is_dry_run.then_some("--dry-run"))
        .args(session.is_confirmed.then_some("--yes"))
        .args(session.cluster.iter().map(|name| format!("--cluster={name}")))
        .args(
            session
                .idempotency_key
                .iter()
                .map(|key| format!("--idempotency-key={key}")),
        )
        .arg("--dir")
        .arg(directory)
        .current_dir("/")
        .uid(owner.uid())
        .gid(owner.gid())
        .exec();
    Err(failure).context("continue as the owner of the cluster")
}

fn print_report(report: &SettingsReport) {
    match &report.failure {
        Some(failure) => println!("PostgreSQL does not start with these settings:\n{failure}"),
        None => println!("PostgreSQL accepts these settings."),
    }
    match report.changes.as_deref() {
        None => {}
        Some([]) => println!("They are unchanged since its last successful start."),
        Some(changes) => {
            println!("\nChanged since its last successful start:");
            changes.iter().for_each(|change| println!("  {}", describe(change)));
            if report.failure.is_some() {
                println!("\nhint:  `borealis settings restore` undoes these changes");
            }
        }
    }
}

fn describe(change: &SettingChange) -> String {
    match change {
        SettingChange::Set {
            name,
            value,
            previous,
            file,
            line,
        } => {
            let previous = previous.as_deref().unwrap_or("not set");
            format!("{name} = {value} (was {previous}): {}, line {line}", file.display())
        }
        SettingChange::Unset { name, previous } => format!("{name} is no longer set (was {previous})"),
        SettingChange::Authentication { file } => format!("{} has changed", file.display()),
        SettingChange::Formatting => "only comments or the positions of settings have changed".to_owned(),
    }
}

fn print_restored(outcome: &SettingsRestored) {
    for restored in &outcome.restored {
        let file = restored.file.display();
        match &restored.replaced {
            Some(replaced) => println!("{file}: restored; the replaced file is {}", replaced.display()),
            None => println!("{file}: restored"),
        }
    }
    for file in &outcome.skipped {
        println!(
            "{}: skipped, because it is outside the cluster's directory",
            file.display()
        );
    }
    if outcome.restored.is_empty() {
        println!("the settings are unchanged since PostgreSQL's last successful start");
    } else {
        println!("the settings take effect at the next start, or with `borealis reload`");
    }
}
