//! `borealis settings`: checks PostgreSQL's settings, and restores those of its last successful start.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::instances::{CheckSettings, RestoreSettings, SettingChange, SettingsReport, SettingsRestored};

use crate::owner::continue_as_owner;
use crate::session::Session;

/// The help of `settings`.
pub const HELP: &str = "\
PostgreSQL reads its settings from DIR/postgresql.conf and the files that it includes, then those of `borealis parameter`, then
the environment of the last `borealis up` that set any (DIR/config/postgresql-environment.conf), then DIR/postgresql.auto.conf,
which ALTER SYSTEM writes. The last value takes effect. After each successful start, the cluster's files are saved, together with
DIR/pg_hba.conf and DIR/pg_ident.conf. The exit code is 1 if PostgreSQL would not start.

Examples:
  borealis settings            check the settings before a restart, and list the changes
  borealis settings restore    restore the saved files; each current file is kept as FILE.replaced-1";

/// The subcommands of `borealis settings`.
#[derive(Subcommand)]
pub enum SettingsCommand {
    /// Restore the settings files of the last successful start. The current files are kept under other names.
    Restore,
}

pub fn run(session: &Session, command: Option<SettingsCommand>) -> Result<ExitCode> {
    continue_as_owner(&session.directory)?;
    match command {
        None => session.run_with_code(CheckSettings, print_report, |report| match report.failure {
            None => ExitCode::SUCCESS,
            Some(_) => ExitCode::FAILURE,
        }),
        Some(SettingsCommand::Restore) => session.run(RestoreSettings, print_restored),
    }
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
