//! `borealis backup store`: the default backup store.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::backups::{DescribeStores, ForgetStore, RememberStore, SetDefaultStore, Stores};

use crate::command::stores::{self, AccessArguments};
use crate::session::Session;

pub(super) const HELP: &str = "\
`borealis backup on` and the AWS API create each cluster's backup repository in the default store. Until you set one, it is the
folder DIR/backups, which does not survive the loss of the directory. Existing repositories stay where they are.

Examples:
  borealis backup store
  borealis backup store set s3://backups/production --credential-source instance
  borealis backup store set file:///mnt/backups";

#[derive(Subcommand)]
pub(super) enum StoreCommand {
    /// Set the default store, or replace the credentials of all backups in it.
    Set {
        /// s3://BUCKET/PREFIX, or file:///FOLDER, in which the cluster's user must be able to write.
        #[arg(value_name = "URL", value_parser = stores::url)]
        url: String,
        #[command(flatten)]
        access: Box<AccessArguments>,
    },
    /// Keep the credentials of the cluster's backup after its removal, for --credential-source stored.
    Remember,
    /// Delete a store's remembered credentials. If it is the default store, DIR/backups takes its place.
    Forget {
        /// The store.
        #[arg(value_name = "URL", value_parser = stores::url)]
        url: String,
    },
}

pub(super) fn run(session: &Session, what: Option<StoreCommand>) -> Result<ExitCode> {
    match what {
        None => session.run(DescribeStores, print),
        Some(StoreCommand::Set { url, access }) => {
            let store = access.options()?;
            session.run(SetDefaultStore { url, store }, print)
        }
        Some(StoreCommand::Remember) => session.run(RememberStore, print),
        Some(StoreCommand::Forget { url }) => session.run(ForgetStore { url }, print),
    }
}

fn print(stores: &Stores) {
    match &stores.default {
        Some(url) if stores.is_local => println!("default:    {url} (it would be lost together with the clusters)"),
        Some(url) => println!("default:    {url}"),
        None => println!("default:    none; `borealis backup store set URL` sets one that all hosts reach"),
    }
    for url in stores
        .remembered
        .iter()
        .filter(|url| stores.default.as_ref() != Some(url))
    {
        println!("remembered: {url}");
    }
}
