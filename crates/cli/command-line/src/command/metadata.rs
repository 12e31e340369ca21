//! `borealis metadata`: shows the metadata store, or recovers it.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::storage::{DescribeMetadata, DiscardSecrets, MetadataRecovery, MetadataStore, RecoverMetadata};

use crate::session::Session;

const HELP: &str = "\
The metadata store is a file on the first host until three zones have a host, and then an etcd cluster with one member in each
zone. Commits, reads and logins continue without it. Failovers, repairs and configuration changes wait for it.

Examples:
  borealis metadata
  borealis metadata recover --dry-run";

const RECOVER_HELP: &str = "\
Run this on one surviving host, and only if the store's hosts cannot be brought back. It takes the latest copy that a reachable
host has, corrects the volume descriptors from the segments, and serves the result from this host. Every writer restarts.

Examples:
  borealis metadata recover
  borealis metadata recover --force     the store is available, but older than the volumes";

const DISCARD_HELP: &str = "\
While a directory has an encrypted cluster, the secrets in its metadata store need one of the clusters' master keys. If all of
them are permanently lost, this command makes the directory usable again. It is refused while the secrets are readable.

Examples:
  borealis metadata discard-secrets --dry-run";

/// Arguments of `borealis metadata`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct MetadataArguments {
    #[command(subcommand)]
    what: Option<MetadataCommand>,
}

#[derive(Subcommand)]
enum MetadataCommand {
    /// Replace a metadata store that has permanently lost its majority.
    #[command(after_help = RECOVER_HELP)]
    Recover {
        /// Replace the store even though it is available.
        #[arg(long)]
        force: bool,
        /// Continue even though the segments do not confirm the copy. This can lose committed transactions.
        #[arg(long)]
        allow_unverified: bool,
    },
    /// Delete the encrypted secrets after their master keys were lost.
    #[command(after_help = DISCARD_HELP)]
    DiscardSecrets,
}

/// Runs the command.
pub fn run(session: &Session, arguments: MetadataArguments) -> Result<ExitCode> {
    match arguments.what {
        None => session.run(DescribeMetadata, print_store),
        Some(MetadataCommand::DiscardSecrets) => {
            session.refuse_idempotency_key("metadata discard-secrets")?;
            session.run(DiscardSecrets, |discarded| {
                discarded.records.iter().for_each(|name| println!("deleted {name}"))
            })
        }
        Some(MetadataCommand::Recover {
            force,
            allow_unverified,
        }) => {
            session.refuse_idempotency_key("metadata recover")?;
            session.run(
                RecoverMetadata {
                    force,
                    allow_unverified,
                },
                print_recovery,
            )
        }
    }
}

fn print_store(store: &MetadataStore) {
    println!(
        "{}: {}",
        store.backend,
        if store.available { "available" } else { "unavailable" }
    );
    for member in &store.members {
        let role = match member.voter {
            _ if store.backend == "redb" => "only copy",
            _ if store.leader.as_ref() == Some(&member.host) => "leader",
            true => "voter",
            false => "learner",
        };
        println!(
            "  {:<9} {role:<10} {}",
            member.host,
            if member.reachable { "reachable" } else { "unreachable" }
        );
    }
    store.problems.iter().for_each(|problem| println!("{problem}"));
    if !store.available {
        println!("Start the unreachable members. If they are permanently lost, run `borealis metadata recover`.");
    }
}

fn print_recovery(recovery: &MetadataRecovery) {
    println!("recovered the metadata store from the copy on {}", recovery.source);
    for volume in &recovery.corrected_volumes {
        println!("updated the descriptor of volume {volume}");
    }
    println!(
        "{} serves the store until three zones have a reachable host. Remove lost hosts with `borealis host remove`.",
        recovery.host
    );
}
