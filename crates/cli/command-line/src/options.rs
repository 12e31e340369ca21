//! The options that every command takes.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use control_api::error;

/// Names the directory in the environment. `--dir` takes precedence.
const DIRECTORY_VARIABLE: &str = "BOREALIS_DIR";

/// The options that every command takes.
#[derive(Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalOptions {
    /// The data directory [default: $BOREALIS_DIR; /var/lib/borealis as root, or ~/.local/share/borealis]
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The cluster to act on [default: main]
    #[arg(long, global = true, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Print the result as JSON, and errors as JSON on standard error.
    #[arg(long, global = true)]
    pub json: bool,
    /// Check the request and show what it would do, without changing anything.
    #[arg(long, global = true)]
    pub dry_run: bool,
    /// Do not ask for confirmation on a terminal.
    #[arg(short, long, global = true, overrides_with = "yes")]
    pub yes: bool,
    /// Make a change at most once: a repeat with this key returns the first result.
    #[arg(long, global = true, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
}

impl GlobalOptions {
    /// The absolute path of the data directory.
    pub fn directory(&self) -> Result<PathBuf> {
        let named = self.dir.clone().or_else(|| path_in(DIRECTORY_VARIABLE));
        let directory = named.map_or_else(default_directory, Ok)?;
        std::path::absolute(&directory).with_context(|| format!("resolve {}", directory.display()))
    }
}

/// The arguments of this process with the directory as an absolute path, for repeating the command as another user.
pub fn arguments_with_directory(directory: &Path) -> Vec<OsString> {
    let mut kept = vec!["--dir".into(), directory.into()];
    let mut arguments = std::env::args_os().skip(1);
    while let Some(argument) = arguments.next() {
        if argument == "--dir" {
            arguments.next();
        } else if !argument.as_encoded_bytes().starts_with(b"--dir=") {
            kept.push(argument);
        }
    }
    kept
}

fn default_directory() -> Result<PathBuf> {
    if rustix::process::geteuid().is_root() {
        return Ok(PathBuf::from("/var/lib/borealis"));
    }
    let data = path_in("XDG_DATA_HOME").or_else(|| Some(path_in("HOME")?.join(".local/share")));
    let data = data.ok_or_else(|| {
        error!(InvalidArgument, "there is no home directory (HOME is not set)";
            "name the data directory with --dir or {DIRECTORY_VARIABLE}")
    })?;
    Ok(data.join("borealis"))
}

/// An empty variable is treated as unset.
fn path_in(variable: &str) -> Option<PathBuf> {
    let value = std::env::var_os(variable);
    value.filter(|value| !value.is_empty()).map(PathBuf::from)
}
