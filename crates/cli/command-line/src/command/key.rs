//! `borealis key`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::access::{AddAccessKey, KeyLimits, ListAccessKeys, ListedKey, RemoveAccessKey};
use control_api::time;

use crate::output;
use crate::session::Session;

/// The help of `key`.
pub const HELP: &str = "\
An access key signs API requests and database tokens, signs in to the console, and scrapes the metrics, on all hosts.
With --connect or --action, it may do only what these options list. In names, * stands for any text.

Examples:
  borealis key add terraform
  borealis key add prometheus --read-only
  borealis key add deploy --connect app
  borealis key add backups --clusters shop --action 'rds:Describe*,rds:CreateDBClusterSnapshot'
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
        /// Allow logins as these database users, with IAM authentication tokens.
        #[arg(long, value_name = "USERS", value_delimiter = ',')]
        connect: Vec<String>,
        /// Allow these API actions, such as `rds:Describe*`.
        #[arg(long, value_name = "ACTIONS", value_delimiter = ',')]
        action: Vec<String>,
        /// Limit the key to these clusters, and to that of --cluster [default: all]
        #[arg(long, value_name = "NAMES", value_delimiter = ',')]
        clusters: Vec<String>,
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
                output::table(
                    ["NAME", "ACCESS KEY ID", "ROLE", "CREATED", "LIMITS"],
                    keys.iter().map(row)
                )
            );
        }),
        KeyCommand::Add {
            name,
            read_only,
            connect,
            action,
            clusters,
        } => session.run(
            AddAccessKey {
                name,
                is_read_only: read_only,
                limits: KeyLimits {
                    clusters,
                    users: connect,
                    actions: action,
                },
            },
            |added| {
                println!("access key ID:     {}", added.key.access_key_id);
                println!("secret access key: {}", added.secret_access_key);
            },
        ),
        KeyCommand::Remove { name } => session.run(RemoveAccessKey { name }, |key| println!("{} is revoked", key.name)),
    }
}

fn row(key: &ListedKey) -> [String; 5] {
    let role = match (key.read_only, key.limits.is_unlimited()) {
        (true, _) => "read-only",
        (false, true) => "administrator",
        (false, false) => "limited",
    };
    let KeyLimits {
        clusters,
        users,
        actions,
    } = &key.limits;
    let limits = [("clusters", clusters), ("connect", users), ("action", actions)]
        .into_iter()
        .filter(|(_, patterns)| !patterns.is_empty())
        .map(|(option, patterns)| format!("{option}={}", patterns.join(",")));
    [
        key.name.clone(),
        key.access_key_id.clone(),
        role.to_owned(),
        time::shown(key.created_at.0),
        Vec::from_iter(limits).join(" "),
    ]
}
