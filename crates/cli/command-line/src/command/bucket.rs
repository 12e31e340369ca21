//! `borealis bucket`: the buckets that SQL may import from and export to.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::integrations::{AddBucket, ListBuckets, RegisteredBucket, RemoveBucket};
use control_api::word;

use super::stores::AccessArguments;
use crate::output;
use crate::session::Session;

/// The help of `bucket`.
pub const HELP: &str = "\
PostgreSQL's aws_s3 extension reaches only the objects below a registered URL. Backups need no registration.

Examples:
  borealis bucket add s3://shop/incoming --region eu-west-1 --profile production
  borealis bucket add s3://reports --writable --endpoint http://127.0.0.1:9000";

/// The subcommands of `borealis bucket`.
#[derive(Subcommand)]
pub enum BucketCommand {
    /// List the cluster's buckets.
    List,
    /// Register an existing bucket, or a prefix in one.
    Add {
        /// s3://BUCKET or s3://BUCKET/PREFIX.
        url: String,
        /// Also allow exports, which can overwrite objects.
        #[arg(long)]
        writable: bool,
        /// Store no credentials, so that each import has to supply its own.
        #[arg(long)]
        no_credentials: bool,
        /// Replace the registration of this URL, with all its options.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        access: Box<AccessArguments>,
    },
    /// Remove a bucket's registration, and keep its objects.
    Remove {
        /// Its registered URL.
        url: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: BucketCommand) -> Result<ExitCode> {
    match command {
        BucketCommand::List => session.run(ListBuckets, |all| print(all)),
        BucketCommand::Add {
            url,
            writable,
            no_credentials,
            replace,
            access,
        } => {
            let request = AddBucket {
                url,
                store: access.options()?,
                without_credentials: no_credentials,
                is_writable: writable,
                replace,
            };
            session.run(request, |added| print(std::slice::from_ref(added)))
        }
        BucketCommand::Remove { url } => session.run(RemoveBucket { url }, |removed| {
            println!("bucket {} is no longer registered", removed.name)
        }),
    }
}

fn print(buckets: &[RegisteredBucket]) {
    if buckets.is_empty() {
        return println!("no bucket is registered; `borealis bucket add` registers one");
    }
    let row = |one: &RegisteredBucket| {
        let access = if one.is_writable { "read-write" } else { "read-only" };
        [
            one.url.clone(),
            access.to_owned(),
            one.endpoint.clone(),
            word(&one.region),
            word(&one.credentials),
        ]
    };
    print!(
        "{}",
        output::table(
            ["bucket", "access", "endpoint", "region", "credentials"],
            buckets.iter().map(row)
        )
    );
}
