//! `borealis key`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::access::{AddAccessKey, ListAccessKeys, ListedKey, RemoveAccessKey};
use control_api::time;

use crate::output;
use crate::session::Session;

/// The help of `key`.
pub const HELP: &str = "\
An access key signs requests to the API, signs in to the console, and scrapes the metrics. It is valid on all hosts.

Examples:
  borealis key add terraform
  borealis key add prometheus --read-only
  borealis key remove terraform";

/// The subcommands of `borealis key`.
#[derive(Subcommand)]
pub enum KeyCommand {
    /// List the access keys, without their secrets.
    List,
    /// Add an access key, and print its ID and its secret.
    Add {
        /// Its name.
        name: String,
        /// Allow only descriptions and metrics: no changes, SQL, logs or secrets.
        #[arg(long)]
        read_only: bool,
    },
    /// Revoke an access key immediately.
    Remove {
        /// Its name or its ID.
        name: String,
    },
}

pub fn run(session: &Session, command: KeyCommand) -> Result<ExitCode> {
    match command {
        KeyCommand::List => session.run(ListAccessKeys, |keys| {
            print!(
                "{}",
                output::table(["NAME", "ACCESS KEY ID", "ROLE", "CREATED"], keys.iter().map(row))
            );
        }),
        KeyCommand::Add { name, read_only } => session.run(
            AddAccessKey {
                name,
                is_read_only: read_only,
            },
            |added| {
                println!("access key ID:     {}", added.key.access_key_id);
                println!("secret access key: {}", added.secret_access_key);
            },
        ),
        KeyCommand::Remove { name } => session.run(RemoveAccessKey { name }, |key| println!("{} is revoked", key.name)),
    }
}

fn row(key: &ListedKey) -> [String; 4] {
    let role = if key.read_only { "read-only" } else { "administrator" };
    [
        key.name.clone(),
        key.access_key_id.clone(),
        role.to_owned(),
        time::shown(key.created_at.0),
    ]
}
