//! `borealis doctor`.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use control_api::status::{CollectBundle, Diagnose, Diagnosis, Level};
use control_api::{error, word};

use crate::session::Session;

/// The help of `doctor`.
pub const HELP: &str = "\
It checks the health, the redundancy, the links between hosts, disks, clocks, versions, the server's certificate, the backup,
remote access and alarms, and changes nothing. The exit code is 0 without a finding, 3 with warnings, and 4 with errors.

Examples:
  borealis doctor
  borealis doctor --bundle report.json";

/// Runs the command.
pub fn run(session: &Session, bundle: Option<&Path>) -> Result<ExitCode> {
    if let Some(path) = bundle {
        let bytes = serde_json::to_vec_pretty(&session.query(CollectBundle)?)?;
        let file = File::options().write(true).create_new(true).mode(0o600).open(path);
        file.and_then(|mut file| file.write_all(&bytes))
            .with_context(|| error!(InvalidArgument, "cannot write {}", path.display()))?;
    }
    session.run_with_code(Diagnose, print, |diagnosis| {
        ExitCode::from(match diagnosis.findings.iter().map(|finding| finding.level).max() {
            Some(Level::Error) => 4,
            Some(Level::Warning) => 3,
            Some(Level::Ok) | None => 0,
        })
    })
}

fn print(diagnosis: &Diagnosis) {
    for finding in &diagnosis.findings {
        let message = finding.message.as_ref().map(|message| format!(": {message}"));
        println!(
            "{:<8} {}{}",
            word(&finding.level),
            finding.check,
            message.unwrap_or_default()
        );
        if let Some(remedy) = &finding.remedy {
            println!("         {remedy}");
        }
    }
}
